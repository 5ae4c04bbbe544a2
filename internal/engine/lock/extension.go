package lock

import (
	"time"

	"github.com/holdfast-go/holdfast/internal/base/task"
)

// The readers of a client share one lease, so a longer lease of one of them covers all. It must end with that reader.
// The commands of a read-write lock are ordered, which makes it safe to shorten a TTL. Those of other locks aren't:
// there a longer TTL lasts until the claim is released, and prevents a local handoff.

// noteExtensionLocked records that Redis has confirmed an extension of g until the given time.
func (e *entry) noteExtensionLocked(g *grant, until time.Time) {
	l := g.lease
	if !l.isRenewed() || !g.kind.sharesHolderID() {
		return
	}
	if l.extended == nil {
		l.extended = make(map[*grant]time.Time)
	}
	l.extended[g] = task.Later(l.extended[g], until)
}

// trimSharedLeaseLocked shortens the auto-renewed lease of a read-write lock to what its live grants have asked for.
// It precedes the command that stores the shorter lease.
func (e *entry) trimSharedLeaseLocked(now time.Time) {
	l := e.claim.renewedLease
	if l == nil || !e.claim.kind.sharesHolderID() {
		return
	}
	needed := e.svc.Lease
	for _, until := range l.extended {
		needed = max(needed, until.Sub(now))
	}
	if l.marginEnd().Sub(now) > needed {
		l.Shorten(now, needed)
		e.svc.Renewer.Watchdog.Reschedule(&l.Lease)
	}
}
