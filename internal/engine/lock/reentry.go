package lock

import (
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/engine/owner"
)

// Under a renewed hold, a re-entry waits for Redis neither to begin nor to end, unless it asks for something new. The hold
// around it already excludes other clients, and reports a loss. Redis gets the count in the background.

// reentrySyncDelay is how long re-entries may leave another count than Redis has. A short re-entry then costs no command,
// and the release of the outer hold doesn't queue behind an update.
const reentrySyncDelay = 10 * time.Millisecond

// canGrantLocked reports whether the local holds allow a grant to a call from scope. They do if every hold that
// conflicts with mode encloses the call. parent is the innermost enclosing hold, or nil. The error is ErrUpgrade
// if a reader wants to write, which would deadlock.
func (e *entry) canGrantLocked(scope *owner.Scope, mode Mode) (parent *grant, grantable bool, err error) {
	if !e.isHeldLocked() {
		return nil, true, nil
	}
	parent = e.liveEnclosingLocked(scope)
	own := e.grants.chainCounts(parent)
	all := e.holdsLocked()
	switch {
	case mode == Read:
		return parent, own[Write] == all[Write], nil
	case own[Read] > 0 && own[Write] == 0:
		return parent, false, errs.ErrUpgrade
	}
	return parent, own == all, nil
}

// liveEnclosingLocked returns the innermost live grant that encloses scope: the latest one of its explicit owner,
// or else the nearest one from which its context derives. It returns nil if there is none.
func (e *entry) liveEnclosingLocked(scope *owner.Scope) *grant {
	if e.grants.len() == 0 {
		return nil
	}
	if grants := e.grants.ofOwner(scope.Owner); grants != nil {
		return grants.last()
	}
	return e.enclosing(scope).nearestLive()
}

// canReenterLocked reports whether a nested request can be granted under the current claim, without an acquire.
func (e *entry) canReenterLocked(req *request) bool {
	if !e.claim.owned || e.transfer != nil || req.isResume() {
		return false
	}
	return req.kind.TokenKey == nil || e.tokenForLocked(req) > 0 // the first fenced hold needs a token from Redis
}

// tokenForLocked returns the fencing token that a re-entry shares with the current holds, or 0.
func (e *entry) tokenForLocked(req *request) int64 {
	if req.kind.TokenKey == nil {
		return 0
	}
	return e.grants.token()
}

// reenterLocked grants a queued re-entry: in memory if possible, or else after Redis confirms it.
func (e *entry) reenterLocked(now time.Time, w *waiter, parent *grant) {
	if g := e.reenterLocallyLocked(now, &w.req, parent); g != nil {
		e.finishWaiterLocked(w, g, nil)
		return
	}
	e.moveWaiterLocked(w, waiterReentering)
	g := e.addGrantLocked(now, &w.req, parent, e.tokenForLocked(&w.req), grantPending)
	g.useLease(parent.lease) // until Redis replies
	e.addOpLocked(&pendingOp{kind: opReenter, grant: g, waiter: w, lease: w.req.keyTTL()})
}

// reenterLocallyLocked grants a re-entry without a command. It returns nil if Redis must confirm it.
func (e *entry) reenterLocallyLocked(now time.Time, req *request, parent *grant) *grant {
	switch {
	case !e.canReenterLocked(req):
		return nil
	case !req.autoRenew || req.minHold > 0: // it needs a TTL of its own
		return nil
	case parent.state == grantPending || parent.lease != e.claim.renewedLease:
		return nil
	}
	g := e.addGrantInMemoryLocked(now, req, parent)
	e.deferCountsLocked(now)
	return g
}

// endsInMemoryLocked reports whether the release of a live grant needn't wait for Redis.
func (e *entry) endsInMemoryLocked(g *grant) bool {
	outer := g.parent.nearestLive()
	_, isExtended := g.lease.extended[g]
	isLastWrite := g.kind.Mode == Write && e.grants.live[Write] == 1 // its release lets other clients read
	return outer != nil && outer.lease == g.lease && g.lease.isRenewed() && g.reservedUntil == 0 && !isExtended && !isLastWrite
}

// deferCountsLocked puts off the update for a re-entry that has begun or ended in memory.
func (e *entry) deferCountsLocked(now time.Time) {
	if at := e.claim.deferCounts(e.holdsLocked(), now.Add(reentrySyncDelay)); !at.IsZero() {
		e.setTimerLocked(now, at)
	}
}

// syncCountsLocked wakes the sender if an update that was put off is due.
func (e *entry) syncCountsLocked(now time.Time) {
	switch at := e.claim.countsDueAt; {
	case at.IsZero():
	case now.Before(at):
		e.setTimerLocked(now, at)
	default:
		e.wakeSenderLocked()
	}
}

// unlockTargetLocked returns the grant that Unlock(ctx) releases: the latest one acquired in scope or nested in
// it, or else the nearest one that encloses it. It returns nil if there is none.
func (e *entry) unlockTargetLocked(scope *owner.Scope, mode Mode) *grant {
	if g := e.latestWithinLocked(scope, mode); g != nil {
		return g
	}
	for g := e.liveEnclosingLocked(scope); g != nil; g = g.parent {
		if g.isReleasable(mode) {
			return g
		}
	}
	return nil
}

// latestWithinLocked returns the latest releasable grant that was acquired in scope or nested in it, or nil.
func (e *entry) latestWithinLocked(scope *owner.Scope, mode Mode) (found *grant) {
	if e.grants.index == nil {
		return nil
	}
	var after uint64 // no earlier grant can be the result
	if grants := e.grants.ofOwner(scope.Owner); grants != nil {
		for g := range grants.backward() {
			if g.isReleasable(mode) {
				found = g
				after = g.seq
				break
			}
		}
	} else if scope.Owner == nil && len(scope.Holds) > 0 {
		if innermost, ok := scope.Holds[0].(*grant); ok {
			after = innermost.seq
		}
	}
	e.grants.index.enclosed.trim()
	for g := range e.grants.index.enclosed.backward() {
		if g.seq <= after {
			break
		}
		if g.isReleasable(mode) && g.scope.Within(scope) {
			return g
		}
	}
	return found
}

// isReleasable reports whether a caller holds g in the given mode, and no other Unlock has chosen it.
func (g *grant) isReleasable(mode Mode) bool {
	return g.kind.Mode == mode && g.isLive() && g.state != grantPending && !g.releasing
}

// holdCountLocked returns the number of live grants of a mode that have the same root as scope.
func (e *entry) holdCountLocked(scope *owner.Scope, mode Mode) (count int) {
	enclosing := e.liveEnclosingLocked(scope)
	if enclosing == nil {
		return 0
	}
	for g := range e.grants.all() {
		if g.kind.Mode == mode && g.state != grantPending && g.root == enclosing.root {
			count++
		}
	}
	return count
}
