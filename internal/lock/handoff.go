package lock

import "time"

// handoffMethod is how a caller takes over the claim from the previous caller. Within its time slice, a client passes a
// lock among its own callers without releasing it in Redis.
type handoffMethod uint8

const (
	handoffNever     handoffMethod = iota // the claim is released, and acquired again
	handoffInMemory                       // a renewed plain or spin lock
	handoffByAcquire                      // a renewed fenced lock, for its next token; readers, after the last one has left
	handoffByUpdate                       // a write lock, or a plain lock with a fixed lease; see backlog.go
)

// handoffMethod returns the method for a request of the exclusive line or of the readers.
func (r *request) handoffMethod() handoffMethod {
	switch {
	case r.kind.Mode == Read:
		return handoffByAcquire
	case r.scope.Owner != nil: // it needs its own holder ID
		return handoffNever
	case r.minHold > 0:
		return handoffNever
	case r.autoRenew && r.kind.TokenKey != nil:
		return handoffByAcquire
	case r.autoRenew && !r.kind.sharesHolderID():
		return handoffInMemory
	case r.kind.isPlainOrWrite():
		return handoffByUpdate
	}
	return handoffNever
}

// needLocked returns how much time a waiter must have left for a grant to be of use to it.
func (e *entry) needLocked() time.Duration { return e.active.holdTime.Need(e.svc.Runner.RoundTrip()) }

// needBeforeAcquireLocked is needLocked for a waiter whose acquire has yet to be sent.
func (e *entry) needBeforeAcquireLocked() time.Duration {
	return e.needLocked() + e.svc.Runner.RoundTrip()
}

// observeHoldLocked adds a hold that has just been released to the recent hold time.
func (e *entry) observeHoldLocked(now time.Time, g *grant) {
	if e.active != nil && g.root == g && g.kind.Mode == Write {
		e.active.holdTime.Observe(now.Sub(g.since))
	}
}

// successorLocked returns the waiter that is next after the last grant, or nil if the claim must be released. It reorders
// the line: waiters that have less time left than need are passed over.
func (e *entry) successorLocked(now time.Time, need func() time.Duration) *waiter {
	switch {
	case e.waiterCountLocked() == 0 || e.isHeldLocked() || e.transfer != nil || e.isClosing():
		return nil
	case !e.claim.isInSliceAt(now) || e.reservedUntilLocked(now) > 0:
		return nil
	case !e.lineLocked(lineFair).isEmpty() || !e.lineLocked(lineResume).isEmpty(): // they need a release
		return nil
	case e.claim.isSharedAt(now) && e.lineLocked(lineExclusive).isEmpty():
		return e.lineLocked(lineReaders).Any()
	case e.lineLocked(lineExclusive).isEmpty():
		return nil
	}
	w := e.lineLocked(lineExclusive).Next(now, need())
	if !e.claim.passable || e.claim.maxLease > w.req.lease { // w would inherit the longer TTL
		return nil
	}
	return w
}

// handOffInMemoryLocked passes the lock from released, the last grant, to the next waiter without a command. The next
// update confirms that this client held it throughout.
func (e *entry) handOffInMemoryLocked(now time.Time, released *grant) {
	w := e.successorLocked(now, e.needLocked)
	if w == nil || w.req.handoffMethod() != handoffInMemory || released.lease != e.claim.renewedLease || !e.leaseIsFreshLocked(now) {
		return
	}
	e.claim.handedOff(w.req.kind)
	e.finishWaiterLocked(w, e.addGrantInMemoryLocked(now, &w.req, nil), nil)
}

// handoffCommandLocked returns a command that passes a claim without grants to the next caller, or nil if the
// claim must be released. Like a release, the command confirms the pending operations.
func (e *entry) handoffCommandLocked(now time.Time) *command {
	w := e.successorLocked(now, e.needBeforeAcquireLocked)
	switch {
	case w == nil || e.claim.synced == unknownCounts || len(e.orphans) > 0:
		return nil
	case w.req.handoffMethod() == handoffByAcquire:
		return e.handOffByAcquireLocked(now, w)
	case e.canHandOffByUpdateLocked(now, w) && !now.After(e.claim.backlogEnd):
		return e.handOffByUpdateLocked(now)
	}
	return nil
}

// handOffByAcquireLocked makes an acquire for w that also confirms the pending operations.
func (e *entry) handOffByAcquireLocked(now time.Time, w *waiter) *command {
	e.claim.handedOff(w.req.kind)
	c := e.acquireCommandLocked(now, w)
	c.ops = e.pending
	return c
}

// leaseIsFreshLocked reports whether a new grant may rely on the renewed lease without a command: at least half of
// it remains, and no replica has to acknowledge the grant.
func (e *entry) leaseIsFreshLocked(now time.Time) bool {
	l := e.claim.renewedLease
	return e.claim.owned && !e.svc.Runner.WaitsForReplicas && l != nil && l.Left(now) >= e.svc.Lease/2
}
