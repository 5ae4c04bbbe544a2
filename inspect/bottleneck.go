package inspect

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
)

// Bottleneck is a lock or another primitive that calls are waiting for. It includes the calls that wait indirectly, for
// a lock or permit whose holder is itself waiting for the bottleneck.
type Bottleneck struct {
	// Name, Key and Kind come from the oldest wait for the primitive; see [Call].
	Name, Key, Kind string
	// Direct is the number of calls that wait for the name itself, and Age is how long the oldest has waited.
	Direct int
	Age    time.Duration
	// Calls is Direct plus the Calls of everything in Behind.
	Calls int
	// Behind lists the primitives whose holders are waiting for this primitive, in descending order of Calls.
	Behind []Bottleneck
	// Inferred reports that an element of Behind was placed there by a heuristic, because contexts don't show who holds a
	// permit. The element is an expirable semaphore, and most of its permits are held by processes that are also waiting
	// for the rate limiter or quota.
	Inferred bool
	// BehindWriter is how many of the Direct calls are readers behind a waiting writer.
	BehindWriter int
}

// Bottlenecks returns the primitives that the reported calls are ultimately waiting for, in descending order of Calls.
// A call counts toward the primitive that it waits for. If a holder of that primitive is waiting too, the call counts
// toward the primitive that the holder waits for, and so on. Each call counts once. A cycle is listed under one of its
// primitives. The candidates of an election and the standbys of a scheduled job are left out, and so are the waits of a
// client that has stopped reporting.
//
// Contexts don't show which calls hold the permits of an expirable semaphore, so its holders are matched to waits by
// process and age. holdfast waits and the web page mark that guess with "probably":
//
//	"partner-api" (limiter): 66 calls, 22 directly and 44 probably through "tenant:6", "tenant:1", "tenant:10" and 8 more
//
// A plain semaphore doesn't record its holders, so its waiters always count toward the semaphore itself.
func (w Waits) Bottlenecks() []Bottleneck {
	waits := slices.DeleteFunc(slices.Clone(w.Waits), func(s SlowWait) bool {
		return s.Expected && (s.Kind == "fenced" || s.Kind == "lock") || s.ReportAge >= staleAfter
	})
	slices.SortStableFunc(waits, func(a, b SlowWait) int { return cmp.Compare(b.Age, a.Age) })
	names := make(map[string]Bottleneck)
	for _, s := range waits {
		b, ok := names[s.Key]
		if !ok {
			b = Bottleneck{Name: s.Name, Key: s.Key, Kind: s.Kind, Age: s.Age}
		}
		b.Direct += s.Count
		if s.BehindWriter {
			b.BehindWriter += s.Count
		}
		names[s.Key] = b
	}

	next := make(successors)
	for _, s := range waits {
		for _, h := range s.Inside {
			next.link(h.Key, s.Key)
		}
	}
	for key, limit := range limitsOfPermits(w.Holds, waits) {
		if b, ok := names[key]; ok && next.link(key, limit) {
			b.Inferred = true
			names[key] = b
		}
	}

	behind := make(map[string][]Bottleneck) // the key "" has the ends of all chains
	for key, b := range names {
		behind[next[key]] = append(behind[next[key]], b)
	}
	return rankBehind(behind, "")
}

// successors maps a key to the key that its holder waits for. It has no cycles.
type successors map[string]string

// link adds a successor, unless from has one or it would close a cycle. It reports whether it did.
func (s successors) link(from, to string) bool {
	if s[from] != "" {
		return false
	}
	for key := to; key != ""; key = s[key] {
		if key == from {
			return false
		}
	}
	s[from] = to
	return true
}

// rankBehind returns the names that are behind key, with their totals.
func rankBehind(behind map[string][]Bottleneck, key string) []Bottleneck {
	list := behind[key]
	delete(behind, key) // a damaged report may have an empty key
	for i := range list {
		b := &list[i]
		b.Behind, b.Calls = rankBehind(behind, b.Key), b.Direct
		for _, other := range b.Behind {
			b.Calls += other.Calls
		}
	}
	slices.SortFunc(list, func(a, b Bottleneck) int {
		return cmp.Or(cmp.Compare(b.Calls, a.Calls), strings.Compare(a.Key, b.Key))
	})
	return list
}

// limitsOfPermits maps the key of an expirable semaphore to the rate limiter or quota that more than half of its
// holders may be waiting for. Contexts don't show permits, so it matches holders and waits by process and age.
func limitsOfPermits(holds []LongHold, waits []SlowWait) map[string]string {
	limitWaits := make(map[string][]SlowWait) // by client
	for _, s := range waits {
		if s.Kind == "limiter" || s.Kind == "quota" {
			limitWaits[s.Client] = append(limitWaits[s.Client], s)
		}
	}
	holders := make(map[string]int)            // by semaphore
	waiting := make(map[string]map[string]int) // by semaphore and limit
	type place struct {
		semaphore, client string
		wait              int
	}
	matched := make(map[place]int) // a waiting call stands for one holder of a semaphore at most
	for _, h := range holds {
		if h.Kind != "permit" {
			continue
		}
		holders[h.Key] += h.Count
		if waiting[h.Key] == nil {
			waiting[h.Key] = make(map[string]int)
		}
		counted := make(map[string]bool)
		for i, s := range limitWaits[h.Client] {
			if at := (place{h.Key, h.Client, i}); !counted[s.Key] && matched[at] < s.Count && mayBeInside(s, h) {
				n := min(h.Count, s.Count-matched[at])
				matched[at] += n
				waiting[h.Key][s.Key] += n
				counted[s.Key] = true
			}
		}
	}
	limits := make(map[string]string)
	for key, byLimit := range waiting {
		most := holders[key] / 2
		for _, limit := range slices.Sorted(maps.Keys(byLimit)) {
			if byLimit[limit] > most {
				limits[key], most = limit, byLimit[limit]
			}
		}
	}
	return limits
}

// mayBeInside reports whether one of the calls of s may be that of the holder h. A hold that is far older than the wait
// has another cause.
func mayBeInside(s SlowWait, h LongHold) bool {
	const tolerance = 100 * time.Millisecond // the two may come from different snapshots
	mayBeLater := s.Count > 1 || s.Age <= h.Age+tolerance
	return mayBeLater && h.Age-s.Age < StalledAfter
}

// String describes b in one line, such as:
//
//	"api" (limiter): 93 calls, 33 directly and 60 probably through "jobs:1", "jobs:2", "jobs:3" and 8 more
func (b Bottleneck) String() string {
	const maxNamed = 3
	s := fmt.Sprintf("%s (%s): %d call", errs.Quote(b.Name), text(b.Kind), b.Calls)
	if b.Calls != 1 {
		s += "s"
	}
	if b.BehindWriter > 0 {
		s += fmt.Sprintf(" (readers behind a waiting writer: %d)", b.BehindWriter)
	}
	if len(b.Behind) == 0 {
		return s
	}
	var names []string
	for _, other := range b.Behind[:min(len(b.Behind), maxNamed)] {
		names = append(names, errs.Quote(other.Name))
	}
	through := "through"
	if slices.ContainsFunc(b.Behind, func(other Bottleneck) bool { return other.Inferred }) {
		through = "probably through"
	}
	s += fmt.Sprintf(", %d directly and %d %s %s", b.Direct, b.Calls-b.Direct, through, strings.Join(names, ", "))
	if more := len(b.Behind) - maxNamed; more > 0 {
		s += fmt.Sprintf(" and %d more", more)
	}
	return s
}
