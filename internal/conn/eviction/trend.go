package eviction

import (
	"slices"
	"time"
)

const (
	// Quiet is how long a server that hides its policy counts as evicting after its count has risen.
	Quiet = 10 * time.Minute
	// maxSamples is how many different readings a Trend remembers. It exceeds the number of nodes behind one address.
	maxSamples = 64
)

// Trend finds out from successive readings whether a server that hides its policy evicts. One count can't tell, because the
// policy may have changed since those evictions. The zero value is ready to use.
//
// Only counts of one run ID are compared, because a restart, a failover or a proxy may show the count of another node.
type Trend struct {
	samples []sample // distinct, with the latest last
	roseAt  time.Time
}

type sample struct {
	runID   string
	evicted int64
}

// Observe adds a reading that was made at now. A rise counts as of now, however old the previous reading is.
func (t *Trend) Observe(s Status, now time.Time) {
	if !s.HasTrend() {
		return
	}
	current := sample{s.RunID, s.Evicted}
	if i := slices.Index(t.samples, current); i >= 0 { // no rise: a proxy may alternate between nodes under one run ID
		t.samples = slices.Delete(t.samples, i, i+1)
	} else if before, ok := t.latest(s.RunID); ok && s.Evicted > before {
		t.roseAt = now
	}
	t.samples = append(t.samples, current)
	if len(t.samples) > maxSamples {
		t.samples = slices.Delete(t.samples, 0, 1)
	}
}

// latest returns the last count of a run ID. That needn't be the highest, because CONFIG RESETSTAT resets the count.
func (t *Trend) latest(runID string) (evicted int64, ok bool) {
	for _, s := range slices.Backward(t.samples) {
		if s.runID == runID {
			return s.evicted, true
		}
	}
	return 0, false
}

// IsRising reports whether a count has risen within Quiet before now. A new run ID doesn't end that, because it brings no
// evicted key back.
func (t *Trend) IsRising(now time.Time) bool { return now.Before(t.roseAt.Add(Quiet)) }
