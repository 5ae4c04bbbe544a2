package schedule

import (
	"fmt"
	"math/bits"
	"strings"
	"time"

	"github.com/robfig/cron/v3"
)

var releasedParser = cron.NewParser(cron.SecondOptional | cron.Minute | cron.Hour | cron.Dom | cron.Month | cron.Dow | cron.Descriptor)

// releasedParse is the parser of release c9a80e6, whose due times must not change.
func releasedParse(expression string) (next func(after time.Time) time.Time, err error) {
	fields, zone := strings.Fields(expression), time.UTC
	if len(fields) > 0 {
		if key, name, _ := strings.Cut(fields[0], "="); key == "CRON_TZ" || key == "TZ" {
			if zone, err = releasedZone(name); err != nil {
				return nil, err
			}
			fields = fields[1:]
		}
	}
	switch {
	case len(fields) == 0:
		return nil, errEmpty
	case fields[0] == "@every":
		interval, err := time.ParseDuration(strings.Join(fields[1:], " "))
		if err != nil || interval < time.Second {
			return nil, errInterval
		}
		return func(after time.Time) time.Time {
			return after.Add(interval - time.Duration(after.UnixNano())%interval).Round(0).In(zone)
		}, nil
	}
	parsed, err := releasedParser.Parse("CRON_TZ=UTC " + strings.Join(fields, " "))
	if err != nil {
		return nil, fmt.Errorf("%w; the fields are [second] minute hour day month weekday, and Sunday is 0", err)
	}
	spec, ok := parsed.(*cron.SpecSchedule)
	if !ok || min(spec.Second, spec.Minute, spec.Hour) == 0 || spec.Next(time.Unix(0, 0)).IsZero() {
		return nil, errNever
	}
	return releasedCalendar{spec, zone}.next, nil
}

func releasedZone(name string) (*time.Location, error) {
	if name == "" || name == "Local" {
		return nil, errZone
	}
	zone, err := time.LoadLocation(name)
	if err != nil {
		return nil, fmt.Errorf("%w; check its spelling, or import time/tzdata if the machine has no zones", err)
	}
	return zone, nil
}

// releasedCalendar is a cron expression in a zone. spec knows only UTC, in which it matches readings of the zone's clocks.
type releasedCalendar struct {
	spec *cron.SpecSchedule
	zone *time.Location
}

func (c releasedCalendar) runsEveryHour() bool { return c.spec.Hour&(1<<24-1) == 1<<24-1 }

// keepsPace reports whether a local time that is repeated is due again.
func (c releasedCalendar) keepsPace() bool {
	return c.runsEveryHour() || bits.OnesCount64(c.spec.Minute&(1<<60-1))*bits.OnesCount64(c.spec.Second&(1<<60-1)) > 2
}

// next searches one period of a constant offset after the other.
func (c releasedCalendar) next(after time.Time) time.Time {
	for t := after.In(c.zone); ; {
		start, end := t.ZoneBounds()
		if !end.IsZero() && !end.After(t) { // package time ends a leap year a day early, if it derives the periods from a rule
			end = end.Add(24 * time.Hour)
		}
		offset, from := offsetAt(t), after.UTC().Add(offsetAt(t))
		if !start.IsZero() {
			justBefore := start.Add(-time.Nanosecond)
			first := offset
			if !c.keepsPace() {
				first = max(offset, offsetAt(justBefore))
			}
			if floor := justBefore.UTC().Add(first); floor.After(from) {
				from = floor
			}
		}
		reading := c.spec.Next(from)
		due := reading.Add(-offset)
		switch {
		case reading.IsZero():
			return time.Time{}
		case end.IsZero(), due.Before(end):
			return due.In(c.zone)
		case !c.runsEveryHour() && reading.Before(end.Add(offsetAt(end))): // the change skips it
			return end
		}
		t = end
	}
}
