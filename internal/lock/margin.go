package lock

import (
	"slices"
	"time"

	"github.com/holdfast-go/holdfast/internal/lease"
)

// The context of a hold ends one safety margin before its lease does, so that the holder has time to stop.
// Other clients wait for the key to expire. This client could release or take over its own key at once, so
// an expired grant stays in entry.lapsed until the margin has passed. It blocks local waiters, and Redis
// still counts it.

// untilLeaseEnd returns the time until the lease of g ends, including the safety margin.
func (g *grant) untilLeaseEnd(now time.Time) time.Duration {
	return g.lease.Left(now) + lease.Margin(g.lease.Duration())
}

// endMarginsLocked forgets the lapsed grants whose margin has passed, and sets the timer for the others.
// If no grant is left, the claim expires.
func (e *entry) endMarginsLocked(now time.Time) {
	var last *grant
	e.lapsed = slices.DeleteFunc(e.lapsed, func(g *grant) bool {
		if !e.isDueLocked(now, now.Add(g.untilLeaseEnd(now))) {
			return false
		}
		last = g
		return true
	})
	if last == nil {
		return
	}
	if !e.isHeldLocked() {
		e.claim.expired(now, last.lease, e.svc.Lease)
	}
	e.wakeSenderLocked()
}

// dropMarginsLocked forgets the lapsed grants before their margin has passed.
func (e *entry) dropMarginsLocked() { e.lapsed = nil }
