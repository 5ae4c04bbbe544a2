package schedule

import (
	"errors"
	"fmt"
	"regexp"
	"time"
	_ "time/tzdata" // for images without zone files
)

var errZone = errors.New("the zone must be the same on every machine; name one like Europe/Berlin")

// javaOffset matches a zone such as GMT+8 or UTC-03:30. Plus is east, unlike in Etc/GMT+8.
var javaOffset = regexp.MustCompile(`^(?:GMT|UTC)([+-](?:0?\d|1[0-8]))(?::?([0-5]\d))?$`)

func loadZone(name string) (*time.Location, error) {
	if name == "" || name == "Local" {
		return nil, errZone
	}
	if match := javaOffset.FindStringSubmatch(name); match != nil {
		hours, minutes := match[1], "0"+match[2]
		offset, err := time.ParseDuration(hours + "h" + minutes + "m")
		return time.FixedZone(name, int(offset.Seconds())), err
	}
	zone, err := time.LoadLocation(name)
	if err != nil {
		return nil, fmt.Errorf("%w; check its spelling, as in Europe/Berlin or GMT+8", err)
	}
	return zone, nil
}
