// Package eviction reads from INFO whether a server may evict keys, and whether it has.
package eviction

import (
	"strconv"
	"strings"
)

// Status is what INFO says about eviction. The zero value is that of a server that doesn't tell.
type Status struct {
	Policy string
	// MayEvict means that the policy evicts, and that there may be a memory limit.
	MayEvict bool
	// Evicted is how many keys the server has evicted since it started, or since CONFIG RESETSTAT.
	Evicted int64
}

// Parse parses a reply to INFO that has the sections memory and stats.
func Parse(info string) (s Status) {
	hasLimit := true
	for line := range strings.Lines(info) {
		switch name, value, _ := strings.Cut(strings.TrimSpace(line), ":"); name {
		case "maxmemory_policy":
			s.Policy = value
		case "maxmemory":
			hasLimit = value != "0"
		case "evicted_keys":
			s.Evicted, _ = strconv.ParseInt(value, 10, 64) // a server that doesn't tell is trusted
		}
	}
	s.MayEvict = hasLimit && s.Policy != "" && s.Policy != "noeviction"
	return s
}

// Evicts reports whether the server has evicted keys, and may do so again.
func (s Status) Evicts() bool { return s.MayEvict && s.Evicted > 0 }
