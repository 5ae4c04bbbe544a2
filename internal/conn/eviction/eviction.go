// Package eviction reads from INFO whether a server may evict keys, and whether it has.
package eviction

import "github.com/holdfast-go/holdfast/internal/conn/info"

// Status is what INFO says about eviction. The zero value is that of a server that doesn't tell.
type Status struct {
	Policy string
	// MayEvict means that the policy evicts, and that there may be a memory limit.
	MayEvict bool
	// Evicted is how many keys the server has evicted since it started, or since CONFIG RESETSTAT.
	Evicted int64
	// HasCount means that INFO has Evicted.
	HasCount bool
	// RunID is empty if the server has none, or if the reply lacks the section server.
	RunID string
}

// Parse parses a reply to INFO that has the sections memory and stats, and optionally server.
func Parse(reply string) Status {
	fields := info.Parse(reply)
	s := Status{Policy: fields["maxmemory_policy"], RunID: fields.RunID()}
	s.Evicted, s.HasCount = fields.Int("evicted_keys") // a server that doesn't tell is trusted
	s.MayEvict = fields["maxmemory"] != "0" && s.Policy != "" && s.Policy != "noeviction"
	return s
}

// Evicts reports whether the server has evicted keys, and may do so again.
func (s Status) Evicts() bool { return s.MayEvict && s.Evicted > 0 }

// HidesPolicy reports whether the server counts its evictions, but doesn't tell its policy.
func (s Status) HidesPolicy() bool { return s.HasCount && s.Policy == "" }

// HasTrend reports whether a Trend can judge the server. Without a run ID, a higher count may be that of another node.
func (s Status) HasTrend() bool { return s.HidesPolicy() && s.RunID != "" }
