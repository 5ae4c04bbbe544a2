package lock

import (
	"time"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/owner"
)

// reentrySyncDelay is how long a local re-entry lasts before Redis counts it. A shorter one costs no command.
const reentrySyncDelay = 10 * time.Millisecond

// confirmedDepth is how many nested holds wait for Redis when they are released. Deeper ones end in memory, so that
// a recursion doesn't cost a round trip per level. The holds around them report a loss.
const confirmedDepth = 100

// isDeepLocked reports whether a live grant lies beyond confirmedDepth, and has no lease or minimum hold time
// of its own.
func (e *entry) isDeepLocked(g *grant) bool {
	return g.lease.isRenewed() && g.reservedUntil == 0 && e.grants.chainCounts(g)[g.kind.Mode] > confirmedDepth
}

// canGrantLocked reports whether the local holds allow a grant to a call from scope. They do if every hold that
// conflicts with mode encloses the call. parent is the innermost enclosing hold, or nil. The error is ErrUpgrade
// if a reader wants to write, which would deadlock.
func (e *entry) canGrantLocked(scope *owner.Scope, mode Mode) (parent *grant, grantable bool, err error) {
	if !e.isHeldLocked() {
		return nil, true, nil
	}
	parent = e.liveEnclosingLocked(scope)
	own, all := e.grants.chainCounts(parent), e.holdsLocked()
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
	e.addOpLocked(newReenterOp(g, w))
}

// reenterLocallyLocked grants a re-entry without a command. It returns nil if Redis must confirm it.
func (e *entry) reenterLocallyLocked(now time.Time, req *request, parent *grant) *grant {
	switch {
	case !e.canReenterLocked(req):
		return nil
	case req.kind.sharesHolderID(): // Redis must know readers from writers
		return nil
	case !req.autoRenew || req.minHold > 0: // it needs a TTL of its own
		return nil
	case parent.state == grantPending || parent.lease != e.claim.renewedLease || !e.leaseIsFreshLocked(now):
		return nil
	}
	g := e.addGrantInMemoryLocked(now, req, parent, grantLocal)
	e.setTimerLocked(now, now.Add(reentrySyncDelay))
	return g
}

// syncReentriesLocked activates the local re-entries that have lasted for reentrySyncDelay.
func (e *entry) syncReentriesLocked(now time.Time) {
	if e.grants.index == nil {
		return
	}
	unsynced := &e.grants.index.unsynced
	for g := unsynced.first(); g != nil; g = unsynced.first() {
		if at := g.since.Add(reentrySyncDelay); now.Before(at) {
			e.setTimerLocked(now, at)
			break
		}
		unsynced.dropFirst()
		if g.state == grantLocal {
			e.grants.activate(g)
			e.wakeSenderLocked()
		}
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
				found, after = g, g.seq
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
