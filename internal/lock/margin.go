package lock

import (
	"slices"
	"time"

	"github.com/holdfast-go/holdfast/internal/lease"
)

// The context of a hold ends when its lease expires, one safety margin before its key does, so that the
// holder has time to stop. Other clients wait for the key to expire. This client could release or take over
// its own key at once, so an expired grant stays in entry.lapsed until the margin has passed or its holder
// calls Hold.Unlock. It blocks local waiters, and Redis still counts it.

// untilMarginEnd returns the time until the safety margin after the lease of g ends.
func (g *grant) untilMarginEnd(now time.Time) time.Duration {
	return g.lease.Left(now) + lease.Margin(g.lease.Duration())
}

// endMarginsLocked ends the margins that have passed, and sets the timer for the others.
func (e *entry) endMarginsLocked(now time.Time) {
	for _, g := range slices.Clone(e.lapsed) {
		if e.isDueLocked(now, now.Add(g.untilMarginEnd(now))) {
			e.endMarginLocked(now, g)
		}
	}
}

// endMarginLocked forgets g if it is lapsed. If no grant is left, the claim expires.
func (e *entry) endMarginLocked(now time.Time, g *grant) {
	i := slices.Index(e.lapsed, g)
	if i < 0 {
		return
	}
	e.lapsed = slices.Delete(e.lapsed, i, i+1)
	if !e.isHeldLocked() {
		e.claim.expired(now, g.lease, e.svc.Lease)
	}
	e.wakeSenderLocked()
}

// dropMarginsLocked forgets the lapsed grants before their margin has passed.
func (e *entry) dropMarginsLocked() { e.lapsed = nil }
