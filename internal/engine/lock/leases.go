package lock

import (
	"container/heap"
	"slices"
	"time"

	"github.com/holdfast-go/holdfast/internal/engine/lease"
	"github.com/holdfast-go/holdfast/watchdog"
)

// heldLease is a lease and the grants that rely on it. All auto-renewed grants of an entry share one. A grant with
// a fixed lease has its own, which a pending re-entry may borrow.
type heldLease struct {
	watchdog.Lease
	entry *entry

	// Guarded by the entry's mutex.
	users   counts
	stopped bool        // it has left the leaseSet and the watchdog
	fixed   *fixedLease // nil if it is auto-renewed
	// extended has the live grants of an auto-renewed read-write lock that have called Extend, and until when.
	extended map[*grant]time.Time
}

// fixedLease is what only a fixed heldLease needs.
type fixedLease struct {
	mode      Mode
	grants    roster[*grant] // that use it, or have borrowed it
	positions [2]int         // in the two heaps, indexed by heapOrder
	isWatched bool           // the context of its hold was requested
}

func (l *heldLease) isRenewed() bool { return l.fixed == nil }

// marginEnd returns when the safety margin after the lease ends.
func (l *heldLease) marginEnd() time.Time {
	start, length := l.Present()
	return start.Add(length)
}

// untilMarginEnd returns the time until the safety margin after the lease ends, by whichever clock is ahead.
func (l *heldLease) untilMarginEnd(now time.Time) time.Duration {
	return l.Left(now) + lease.Margin(l.Duration())
}

// toRequest returns the TTL that a command must ask for: the rest of the lease, and for an auto-renewed one at
// least the client's lease.
func (l *heldLease) toRequest(now time.Time, clientLease time.Duration) time.Duration {
	ttl := lease.Round(max(l.marginEnd().Sub(now), time.Millisecond))
	if l.isRenewed() {
		return max(ttl, clientLease)
	}
	return ttl
}

// leaseSet is the leases of an entry's live grants.
type leaseSet struct {
	renewed []*heldLease // more than one only until the watchdog reports that the older one has ended
	fixed   *fixedLeases // nil until there is one
}

// fixedLeases orders the fixed leases, of which each reader may have its own.
type fixedLeases struct {
	soonest leaseHeap
	longest [2]leaseHeap // indexed by Mode

	watched   int         // how many have isWatched
	check     *claimCheck // nil unless the claim is being checked
	checkedAt time.Time   // when the last check that was answered was sent
}

// add adds a new lease.
func (s *leaseSet) add(l *heldLease) {
	if l.isRenewed() {
		s.renewed = append(s.renewed, l)
		return
	}
	if s.fixed == nil {
		s.fixed = &fixedLeases{longest: [2]leaseHeap{{order: longestFirst}, {order: longestFirst}}}
	}
	heap.Push(&s.fixed.soonest, l)
	heap.Push(&s.fixed.longest[l.fixed.mode], l)
}

func (s *leaseSet) remove(l *heldLease) {
	if l.isRenewed() {
		s.renewed = slices.DeleteFunc(s.renewed, func(other *heldLease) bool { return other == l })
		return
	}
	if l.fixed.isWatched {
		s.fixed.watched--
	}
	heap.Remove(&s.fixed.soonest, l.fixed.positions[soonestFirst])
	heap.Remove(&s.fixed.longest[l.fixed.mode], l.fixed.positions[longestFirst])
}

// extend calls l.Extend, and keeps the order.
func (s *leaseSet) extend(l *heldLease, sentAt time.Time, d time.Duration) {
	l.Extend(sentAt, d)
	if !l.isRenewed() {
		heap.Fix(&s.fixed.soonest, l.fixed.positions[soonestFirst])
		heap.Fix(&s.fixed.longest[l.fixed.mode], l.fixed.positions[longestFirst])
	}
}

// passed returns a lease whose deadline has passed, or nil.
func (s *leaseSet) passed(now time.Time) *heldLease {
	for _, l := range s.renewed {
		if l.Passed(now) {
			return l
		}
	}
	if s.fixed != nil && s.fixed.soonest.Len() > 0 && s.fixed.soonest.leases[0].Passed(now) {
		return s.fixed.soonest.leases[0]
	}
	return nil
}

// longest returns the largest value of length among the leases of a mode, or 0 if there are none.
func (s *leaseSet) longest(mode Mode, length func(*heldLease) time.Duration) (d time.Duration) {
	for _, l := range s.renewed {
		if l.users[mode] > 0 {
			d = max(d, length(l))
		}
	}
	if s.fixed != nil && s.fixed.longest[mode].Len() > 0 {
		d = max(d, length(s.fixed.longest[mode].leases[0]))
	}
	return d
}

// heapOrder is which lease is at the top of a leaseHeap.
type heapOrder int

const (
	// soonestFirst compares wall clock times. If the clocks diverge, the watchdog's timers follow the other one.
	soonestFirst heapOrder = iota
	longestFirst
)

// leaseHeap implements heap.Interface for fixed leases.
type leaseHeap struct {
	order  heapOrder
	leases []*heldLease
}

func (h *leaseHeap) Len() int { return len(h.leases) }

func (h *leaseHeap) Less(i, j int) bool {
	a, b := h.leases[i], h.leases[j]
	if h.order == longestFirst {
		return a.marginEnd().After(b.marginEnd())
	}
	return a.Deadline().Round(0).Before(b.Deadline().Round(0))
}

func (h *leaseHeap) Swap(i, j int) {
	h.leases[i], h.leases[j] = h.leases[j], h.leases[i]
	h.leases[i].fixed.positions[h.order], h.leases[j].fixed.positions[h.order] = i, j
}

func (h *leaseHeap) Push(x any) {
	l := x.(*heldLease)
	l.fixed.positions[h.order] = len(h.leases)
	h.leases = append(h.leases, l)
}

func (h *leaseHeap) Pop() any {
	last := len(h.leases) - 1
	l := h.leases[last]
	h.leases = slices.Delete(h.leases, last, last+1)
	return l
}
