package lock

import (
	"cmp"
	"container/heap"
	"slices"
	"time"

	"github.com/holdfast-go/holdfast/internal/engine/hold"
	"github.com/holdfast-go/holdfast/internal/engine/lease"
)

// A grant that reaches its maximum hold time is overdue. It ends as if its lease had expired, together with the
// grants that re-entered it. But the lease itself goes on, because other grants may share it, and the key has to be
// released after the safety margin (margin.go). That margin is at most the lease's, so the key outlasts it without
// a renewal.

// grantLimit is the maximum hold time of one grant.
type grantLimit struct {
	hold.Limit
	grant *grant
	index int // in entry.limits; guarded by the entry's mutex
}

// SetLimit implements hold.Impl.
func (h *Hold) SetLimit(limit hold.Limit) {
	if limit.IsSet() {
		e := h.grant.entry
		e.lock()
		defer e.unlock()
		e.setLimitLocked(time.Now(), h.grant, limit)
	}
}

// setLimitLocked gives g a limit, unless it has one that ends earlier.
func (e *entry) setLimitLocked(now time.Time, g *grant, limit hold.Limit) {
	endsEarlier := g.maxHold().IsSet() && g.maxHold().End.Before(limit.End)
	if !g.isLive() || endsEarlier {
		return
	}
	e.removeLimitLocked(g)
	if e.limits == nil {
		e.limits = &limitHeap{}
	}
	l := &grantLimit{Limit: limit, grant: g}
	heap.Push(e.limits, l)
	g.limit.Store(l)
	e.setTimerLocked(now, limit.End)
}

// maxHold returns the limit of g, or the zero Limit.
func (g *grant) maxHold() hold.Limit {
	if l := g.limit.Load(); l != nil {
		return l.Limit
	}
	return hold.Limit{}
}

// removeLimitLocked stops watching the limit of g, if it has one.
func (e *entry) removeLimitLocked(g *grant) {
	if l := g.limit.Swap(nil); l != nil {
		heap.Remove(e.limits, l.index)
		if e.limits.Len() == 0 {
			e.limits = nil
		}
	}
}

// endOverdueLocked ends the grants whose limit has passed, and sets the timer for the next.
func (e *entry) endOverdueLocked(now time.Time) {
	for e.limits != nil {
		first := (*e.limits)[0]
		if !first.Passed(now) {
			e.setTimerLocked(now, first.End)
			return
		}
		cause := first.Exceeded(e.name, first.grant.callSite)
		for _, g := range slices.Backward(e.withReentriesLocked(first.grant)) {
			e.lapseLocked(now, g, marginFrom(now, min(g.lease.Duration(), e.svc.Lease)), cause)
		}
		e.endMarginsLocked(now)
		e.wakeSenderLocked()
	}
}

// withReentriesLocked returns outer and the live grants that are nested in it, oldest first.
func (e *entry) withReentriesLocked(outer *grant) []*grant {
	found := []*grant{outer}
	if !outer.isParent {
		return found
	}
	isFound := map[*grant]bool{outer: true}
	for g := range e.grants.all() {
		if isFound[g.parent.nearestLive()] {
			found = append(found, g)
			isFound[g] = true
		}
	}
	return found
}

// marginFrom returns a lease of length d that expires now, only for its safety margin. Nothing else knows it.
func marginFrom(now time.Time, d time.Duration) *heldLease {
	margin := &heldLease{}
	margin.Extend(now.Add(lease.Margin(d)-d), d)
	return margin
}

// limitHeap implements heap.Interface. The limit that ends first is at the top.
type limitHeap []*grantLimit

func (h limitHeap) Len() int { return len(h) }

// Less puts a hold before its re-entries, which inherit its limit.
func (h limitHeap) Less(i, j int) bool {
	return cmp.Or(h[i].End.Compare(h[j].End), cmp.Compare(h[i].grant.seq, h[j].grant.seq)) < 0
}

func (h limitHeap) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].index, h[j].index = i, j
}

func (h *limitHeap) Push(x any) {
	l := x.(*grantLimit)
	l.index = len(*h)
	*h = append(*h, l)
}

func (h *limitHeap) Pop() any {
	last := len(*h) - 1
	l := (*h)[last]
	*h = slices.Delete(*h, last, last+1)
	return l
}
