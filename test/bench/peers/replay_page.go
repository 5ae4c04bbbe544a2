package main

import (
	_ "embed"
	"fmt"
	"slices"

	"github.com/holdfast-go/holdfast/integration/redisson"
)

//go:embed replay.md.tmpl
var replayText string

// replayPage is what the template of the section on Redisson reads.
type replayPage struct {
	page
	Redisson          string  // its version
	RoundTrip         float64 // in milliseconds
	Runs, ReplicaRuns []replayRow
}

// replayRow is the result of a replayJob.
type replayRow struct {
	Title           string
	Player          player
	Reads, Others   tally   // of the requests that arrived in the measuring window
	Offered, Served float64 // per second, without reads
	ServerCPU       float64 // per request of the whole schedule, in microseconds
}

// newReplayRow summarizes the outcomes of j, for which Redis used serverCPU microseconds.
func newReplayRow(j replayJob, outcomes []redisson.Outcome, serverCPU float64) replayRow {
	m := mixes[j.Mix]
	r := replayRow{Title: m.title, Player: j.Player, ServerCPU: serverCPU / float64(len(outcomes))}
	for i, request := range m.schedule(j.Window).Requests {
		if request.Arrival < replayMargin || request.Arrival >= replayMargin+j.Window {
			continue
		}
		if request.Kind == redisson.ReadLock {
			r.Reads.add(outcomes[i])
		} else {
			r.Others.add(outcomes[i])
		}
	}
	r.Offered, r.Served = float64(r.Others.offered)/j.Window.Seconds(), float64(len(r.Others.waits))/j.Window.Seconds()
	return r
}

// tally collects the outcomes of requests.
type tally struct {
	offered int
	waits   []float64 // of the served requests, in milliseconds
}

func (t *tally) add(o redisson.Outcome) {
	t.offered++
	if o.Served {
		t.waits = append(t.waits, ms(o.Waited))
	}
}

// Share formats the share that was served. It rounds down, so that 100 % means all, and adds the counts if they are small.
func (t tally) Share() string {
	if t.offered == 0 {
		return "-"
	}
	share := fmt.Sprintf("%d %%", 100*len(t.waits)/t.offered)
	if t.offered < 100 {
		share += fmt.Sprintf(" (%d of %d)", len(t.waits), t.offered)
	}
	return share
}

// Wait formats a percentile of the waits. The percentile must be below 100.
func (t tally) Wait(percentile int) string {
	if len(t.waits) == 0 {
		return "-"
	}
	sorted := slices.Sorted(slices.Values(t.waits))
	return number(sorted[len(sorted)*percentile/100])
}
