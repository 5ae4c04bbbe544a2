package lock

import (
	"time"

	"github.com/holdfast-go/holdfast/internal/engine/hold"
)

// Within its time slice, a client passes a lock among its own callers without releasing it in Redis. The first row that fits
// the next caller decides how:
//
//	next caller           method     holder ID  conditions
//	reader                acquire    stays      the claim is shared; see readers.go
//	renewed fenced        acquire    stays      no owner holds or is next
//	renewed plain, spin   in memory  stays      no owner holds or is next; after a renewed hold with half of its lease left
//	write                 update     stays      no owner holds or is next; in a backlog
//	plain                 transfer   is new     after a plain hold: in a backlog, or three times in a turn unless its deadline is near
//
// A backlog is a next caller without an owner that has waited longer than a slice. handoff_command.go has further limits for the
// last two rows. WithReplicas leaves only the first two.
// A release and an acquire are also needed:
//
//   - before and after a fair hold, a quorum's member and an owner of this library
//   - before a caller that has a minimum hold time, and within that of the previous hold
//   - before a caller whose lease is shorter than the claim's, also after an Extend
//   - usually before the last waiting writer of a client

// handoffMethod is how a caller takes over the claim from the previous caller.
type handoffMethod uint8

const (
	handoffNever      handoffMethod = iota // the claim is released, and acquired again
	handoffByAcquire                       // it issues the next fencing token, or serves all readers
	handoffInMemory                        // the next update confirms it
	handoffByUpdate                        // all holds of a read-write lock share one holder ID
	handoffByTransfer                      // Redis names the next owner before that owner enters
)

// handoffMethodLocked returns the method for a request of the exclusive line or of the readers.
func (e *entry) handoffMethodLocked(now time.Time, req *request) handoffMethod {
	kind := req.kind
	stricter := min(e.claim.passing, req.passing()) // of the previous hold and the next
	mayKeepHolderID := stricter == passesWithAnyID && req.autoRenew
	switch {
	case kind.Mode == Read:
		return handoffByAcquire
	case stricter == passesNever, req.minHold > 0:
		return handoffNever
	case mayKeepHolderID && kind.TokenKey != nil:
		return handoffByAcquire
	case mayKeepHolderID && !kind.sharesHolderID() && e.leaseIsFreshLocked(now):
		return handoffInMemory
	case kind.isWrite():
		return handoffByUpdate
	case kind.isPlain() && e.claim.kind.isPlain():
		return handoffByTransfer
	}
	return handoffNever
}

// passing is what a hold requires of a handoff between exclusive callers, to it or from it. A lower value requires more.
type passing uint8

const (
	passesNever     passing = iota
	passesWithNewID         // its holder ID names an owner
	passesWithAnyID
)

func (r *request) passing() passing {
	switch o := r.scope.Owner; {
	case r.kind.Mode == Read, r.kind.isFair():
		return passesNever
	case o == nil:
		return passesWithAnyID
	case o.IsInternal(), r.role == hold.QuorumMember, !r.kind.isPlain():
		return passesNever
	}
	return passesWithNewID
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
	if e.claim.passing == passesNever || e.claim.maxLease > w.req.lease { // w would inherit the longer TTL
		return nil
	}
	return w
}

// handOffInMemoryLocked passes the lock from released, the last grant, to the next waiter without a command. The next
// update confirms that this client held it throughout.
func (e *entry) handOffInMemoryLocked(now time.Time, released *grant) {
	w := e.successorLocked(now, e.needLocked)
	if w == nil || released.lease != e.claim.renewedLease || e.handoffMethodLocked(now, &w.req) != handoffInMemory {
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
	case e.svc.Runner.Paused(e.id.key) != nil: // the release must not wait for it
	case e.handoffMethodLocked(now, &w.req) == handoffByAcquire:
		return e.handOffByAcquireLocked(now, w)
	case e.commandMayPassLocked(now, w) && !now.After(e.claim.handoffsEnd):
		return e.handOffByCommandLocked(now)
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
// it remains, and the client doesn't have WithReplicas. By default, it is enough that the replicas have acknowledged the lease.
func (e *entry) leaseIsFreshLocked(now time.Time) bool {
	l := e.claim.renewedLease
	return e.claim.owned && !e.svc.Runner.RequiresReplicas && l != nil && l.Left(now) >= e.svc.Lease/2
}
