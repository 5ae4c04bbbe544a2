package holdfastui

import (
	"fmt"
	"slices"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/inspect"
)

// maxQueues is the number of names in the overview's table of waits.
const maxQueues = 20

// summary is the reported waits, by name.
type summary struct {
	Bottlenecks []inspect.Bottleneck
	Queues      []queue // each bottleneck, followed by the names behind it
	MoreQueues  int
	Calls       int // without Candidates and Stale
	Candidates  int // of elections, and the standbys of jobs
	Stale       int // the calls of processes that have stopped reporting

	byKey map[string][]holdfast.SlowWait // the oldest first
}

// queue is the calls that wait for one name.
type queue struct {
	inspect.Bottleneck
	Rows []queueRow // one for each line of code; readers behind a waiting writer have their own
	Next string     // the name that its holders wait for, or ""
}

// queueRow is calls that wait for one name at the same line, and for the same reason.
type queueRow struct {
	Oldest  holdfast.SlowWait
	Calls   int
	Waiters string
}

// newQueueRows returns the rows of waits, which are ordered by age.
func newQueueRows(waits []holdfast.SlowWait) (rows []queueRow) {
	for len(waits) > 0 {
		oldest := waits[0]
		isSame := func(w holdfast.SlowWait) bool {
			return w.Where == oldest.Where && w.BehindWriter == oldest.BehindWriter
		}
		same := slices.DeleteFunc(slices.Clone(waits), func(w holdfast.SlowWait) bool { return !isSame(w) })
		waits = slices.DeleteFunc(slices.Clone(waits), isSame)
		row := queueRow{Oldest: oldest, Waiters: waiters(same)}
		for _, w := range same {
			row.Calls += w.Count
		}
		rows = append(rows, row)
	}
	return rows
}

func newSummary(all holdfast.Waits) *summary {
	s := &summary{Bottlenecks: all.Bottlenecks(), byKey: make(map[string][]holdfast.SlowWait)}
	var current []holdfast.SlowWait
	for _, w := range all.Waits {
		if w.Staleness() != "" {
			s.Stale += w.Count
			continue
		}
		current = append(current, w)
		s.byKey[w.Key] = append(s.byKey[w.Key], w)
		s.Candidates += w.Count
	}
	for _, b := range s.Bottlenecks {
		s.Calls += b.Calls
		s.add(b, nextInCycle(current, b.Key))
	}
	s.Candidates -= s.Calls
	return s
}

// nextInCycle returns what the holder of a bottleneck waits for, or "". That is how a cycle closes.
func nextInCycle(waits []holdfast.SlowWait, key string) string {
	for _, w := range waits {
		if slices.ContainsFunc(w.Inside, func(h holdfast.LongHold) bool { return h.Key == key }) {
			return w.Name
		}
	}
	return ""
}

func (s *summary) add(b inspect.Bottleneck, next string) {
	if len(s.Queues) < maxQueues {
		s.Queues = append(s.Queues, queue{Bottleneck: b, Rows: newQueueRows(s.byKey[b.Key]), Next: next})
	} else {
		s.MoreQueues++
	}
	for _, other := range b.Behind {
		s.add(other, b.Name)
	}
}

// waiters returns the label of the process that has the waits, or the number of processes if there are several.
func waiters(waits []holdfast.SlowWait) string {
	var calls []inspect.Call
	for _, w := range waits {
		calls = append(calls, w.Call)
	}
	return processes(calls)
}

// holders is like waiters, but for the processes that block the waiters for key. It returns "" if no holder is
// reported.
func (s *summary) holders(key string) string {
	var calls []inspect.Call
	for _, w := range s.byKey[key] {
		for _, h := range w.BlockedBy {
			calls = append(calls, h.Call)
		}
	}
	return processes(calls)
}

func processes(calls []inspect.Call) string {
	clients := make(map[string]bool)
	for _, c := range calls {
		clients[c.Client] = true
	}
	switch len(clients) {
	case 0:
		return ""
	case 1:
		return calls[0].Label()
	}
	return fmt.Sprintf("%d processes", len(clients))
}

// Through returns the number of calls that wait for the name only through other names.
func (q queue) Through() int { return q.Calls - q.Direct }

// IsProbable reports whether part of Through is inferred.
func (q queue) IsProbable() bool {
	return slices.ContainsFunc(q.Behind, func(b inspect.Bottleneck) bool { return b.Inferred })
}

// HasHolders reports whether the name is of a kind that has holders.
func (q queue) HasHolders() bool { return hasHolders(q.Kind) }

func hasHolders(kind string) bool { return kind != "limiter" && kind != "quota" && kind != "latch" }

// kindOf describes the Kind of a call as the table of names would.
func kindOf(kind string) string {
	switch kind {
	case "spin", "fair", "fenced", "read", "write":
		return kind + " lock"
	case "permit":
		return "expirable semaphore"
	case "limiter":
		return "rate limiter"
	}
	return text(kind)
}
