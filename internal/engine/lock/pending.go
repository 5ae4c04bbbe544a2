package lock

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/conn/script"
)

// opKind is what a pending operation does.
type opKind uint8

const (
	opRelease  opKind = iota // Unlock
	opExtend                 // Extend
	opReenter                // a re-entry that needs Redis
	opRollback               // undo a grant, then fail its waiter
	opTopUp                  // the granted lease was short; no caller waits
	opMinHold                // Hold.AtLeast needs a longer TTL; no caller waits
)

func (k opKind) String() string {
	return [...]string{
		opRelease:  "release",
		opExtend:   "extend",
		opReenter:  "reenter",
		opRollback: "rollback",
		opTopUp:    "top-up",
		opMinHold:  "min-hold",
	}[k]
}

// pendingOp is a change to the grants that Redis has yet to confirm. Only the reply to a command that was
// sent after it confirms it.
type pendingOp struct {
	kind             opKind
	grant            *grant        // nil for the rollback of an acquire
	waiter           *waiter       // of a re-entry or a rollback; nil once it no longer waits for this
	lease            time.Duration // the lease that it requests, or 0
	leaseDeadline    time.Time     // of the grant; after that a missing key is no loss
	wasHeld          bool          // a handoff has found the claim since, so a missing key is no loss either
	errAfterRollback error
	timeoutAt        time.Time     // when its caller stops waiting; zero if not set, or already reported
	done             chan struct{} // closed when err is set
	err              error         // its result, or errOpTimeout if that came first
}

// report gives the operation's caller its result, unless it has one.
func (op *pendingOp) report(err error) {
	if !task.IsClosed(op.done) {
		op.err = err
		close(op.done)
	}
}

func (op *pendingOp) String() string { return op.kind.String() }

func newReleaseOp(g *grant) *pendingOp {
	return &pendingOp{kind: opRelease, grant: g, leaseDeadline: g.lease.Deadline()}
}

// hasReenteringWaiter reports whether op is a re-entry whose caller still waits for it.
func (op *pendingOp) hasReenteringWaiter() bool { return op.kind == opReenter && op.waiter != nil }

// addOpLocked queues an operation for the next command.
func (e *entry) addOpLocked(op *pendingOp) *pendingOp {
	op.done = make(chan struct{})
	e.pending = append(e.pending, op)
	return op
}

// completeOpLocked removes an operation and reports its result, unless it has completed before.
func (e *entry) completeOpLocked(op *pendingOp, err error) {
	switch i := slices.Index(e.pending, op); i {
	case -1:
		return
	case 0: // the usual case, without a copy
		e.pending = e.pending[1:]
	default:
		e.pending = slices.Concat(e.pending[:i], e.pending[i+1:])
	}
	if g := op.grant; errors.Is(err, errs.ErrLost) && g != nil && errors.Is(g.cause, errs.ErrReleased) {
		g.cause = errs.ErrLost // it was lost before its release
		// Unlock doesn't log this itself, because its caller may have left.
		isUnlock := func(op *pendingOp) bool { return op.kind == opRelease && op.grant == g }
		if isUnlock(op) || slices.ContainsFunc(e.pending, isUnlock) {
			e.afterUnlockLocked(func() { g.logLoss(errGoneAtRelease) })
		}
	}
	if op.kind == opRelease && errors.Is(err, errs.ErrDenied) {
		e.afterUnlockLocked(func() { e.svc.Notify.WarnRefusedRelease(op.grant.callSite, e.name, err) })
	}
	if op.kind == opRollback && op.waiter != nil {
		e.finishWaiterLocked(op.waiter, nil, op.errAfterRollback)
	}
	op.waiter = nil
	op.report(err)
}

// completeOpsLocked completes several operations with the same result.
func (e *entry) completeOpsLocked(ops []*pendingOp, err error) {
	for _, op := range ops {
		e.completeOpLocked(op, err)
	}
}

// completeReleasesLocked completes operations after their holds have ended. wasHeld means that Redis still had the
// claim. If it didn't, that is a loss, unless one of this client's commands or an expired lease explains it.
func (e *entry) completeReleasesLocked(now time.Time, ops []*pendingOp, wasHeld bool) {
	for _, op := range ops {
		if wasHeld || op.wasHeld || e.claim.maybeReleased || now.After(op.leaseDeadline) {
			e.completeOpLocked(op, nil)
		} else {
			e.completeOpLocked(op, e.errNotHeld(errs.Lost))
		}
	}
}

// failOpsOfLocked fails the operations of a grant that has ended. A re-entering waiter returns to its line.
func (e *entry) failOpsOfLocked(now time.Time, g *grant) {
	for _, op := range e.pending {
		if op.grant != g {
			continue
		}
		if op.hasReenteringWaiter() {
			e.requeueLocked(op.waiter)
		}
		e.completeOpLocked(op, g.endedError(now))
	}
}

// withdrawFromOpsLocked detaches a canceled waiter from its operation, and reports whether it had one. The
// operation stays, because Redis may have applied it.
func (e *entry) withdrawFromOpsLocked(now time.Time, w *waiter) bool {
	i := slices.IndexFunc(e.pending, func(op *pendingOp) bool { return op.waiter == w })
	if i < 0 {
		return false
	}
	op := e.pending[i]
	op.waiter = nil
	if op.grant != nil {
		e.releaseGrantLocked(now, op.grant)
	}
	return true
}

// timeOutOpsLocked wakes the callers that have waited for the command timeout. Their operations stay.
func (e *entry) timeOutOpsLocked(now time.Time) {
	for _, op := range e.pending {
		at := op.timeoutAt
		if at.IsZero() {
			continue
		}
		if !now.Before(at) {
			at = e.postponeLocked(at)
		}
		if now.Before(at) {
			e.setTimerLocked(now, at)
			continue
		}
		op.timeoutAt = time.Time{}
		op.report(errOpTimeout)
	}
}

// onUpdateReplyLocked handles the outcome of an update.
func (e *entry) onUpdateReplyLocked(now time.Time, c *command, reply script.Reply, res result) {
	switch {
	case script.IsWrongType(reply.Err):
		e.loseClaimLocked(now, fmt.Errorf("%w: %s: the key holds a value of another type", errs.ErrLost, errs.Quote(e.name)))
	case errors.Is(reply.Err, errs.ErrNotReplicated):
		e.onUpdateNotReplicatedLocked(c, reply.Err)
	case reply.ShouldRetry():
		e.claim.updateUnconfirmed(reply.SentAt.Add(c.args.Lease))
	case reply.Err != nil:
		if reply.MaybeRan {
			e.claim.updateUnconfirmed(reply.SentAt.Add(c.args.Lease))
		}
		e.onUpdateRejectedLocked(c, reply)
	case res.code == codeOK:
		e.onUpdatedLocked(now, c, reply.SentAt, res)
	default:
		e.onKeyMissingLocked(now)
	}
}

// onUpdatedLocked completes the operations that an update has confirmed.
func (e *entry) onUpdatedLocked(now time.Time, c *command, sentAt time.Time, res result) {
	e.claim.setSynced(c.args.counts())
	e.claim.keyLastsUntil(now.Add(res.ttl))
	// The TTL may come from an earlier command that no replica has acknowledged. On a cluster, any node may have replied.
	hasNoReplicas := !e.svc.Runner.IsCluster && e.svc.Runner.Server(e.id.key).Need() == 0
	if l := e.claim.renewedLease; l != nil && (c.grantsLease || hasNoReplicas) {
		l.Extend(sentAt, res.ttl)
	}
	for _, op := range c.ops {
		switch w := op.waiter; {
		case op.kind == opRollback || !op.grant.isLive():
		case op.hasReenteringWaiter() && w.isStaleReply(now, sentAt, res.ttl):
			w.staleReplies++
			continue // it stays pending for another update
		case op.hasReenteringWaiter():
			e.attachLeaseLocked(op.grant, &w.req, sentAt, res)
			e.finishWaiterLocked(w, op.grant, nil)
		case op.lease > 0:
			e.leases.extend(op.grant.lease, sentAt, min(res.ttl, op.lease))
			e.noteExtensionLocked(op.grant, sentAt.Add(op.lease))
			e.svc.Renewer.Watchdog.Reschedule(&op.grant.lease.Lease)
		}
		e.completeOpLocked(op, nil)
	}
	e.onReadersConfirmedLocked(now, c, sentAt, res)
}

// onUpdateRejectedLocked fails the operations of an update that Redis rejected.
func (e *entry) onUpdateRejectedLocked(c *command, reply script.Reply) {
	e.claim.setSynced(c.args.counts()) // so that it isn't retried at once
	for _, op := range c.ops {
		if op.hasReenteringWaiter() {
			e.rollBackReentryLocked(op, reply.Err)
			e.completeOpLocked(op, nil) // a rollback would be rejected too
		} else {
			e.completeOpLocked(op, rejectionError(reply))
		}
	}
}

// rejectionError returns the error of a rejected command. A hook may have retried it after an attempt that ran.
func rejectionError(reply script.Reply) error {
	if reply.MaybeRan {
		return fmt.Errorf("%w: %w", errs.ErrUncertain, reply.Err)
	}
	return reply.Err
}

// onUpdateNotReplicatedLocked handles an update that ran, but that too few replicas acknowledged. Operations that
// requested a lease fail. Releases and rollbacks wait for the next update.
func (e *entry) onUpdateNotReplicatedLocked(c *command, err error) {
	e.claim.setSynced(unknownCounts)
	for _, op := range c.ops {
		switch {
		case op.hasReenteringWaiter():
			e.rollBackReentryLocked(op, err)
		case op.lease > 0:
			e.completeOpLocked(op, fmt.Errorf("%w: %w", errs.ErrUncertain, err))
		}
	}
}

// rollBackReentryLocked ends the grant of a failed re-entry and turns its operation into a rollback. The
// operation keeps its lease, so the next update waits for replicas too.
func (e *entry) rollBackReentryLocked(op *pendingOp, cause error) {
	e.endGrantLocked(op.grant, cause)
	e.stopLeaseIfUnusedLocked(op.grant.lease)
	e.moveWaiterLocked(op.waiter, waiterUndoing)
	op.kind = opRollback
	op.errAfterRollback = e.wrapError("lock", cause)
}

// onReleaseReplyLocked handles the outcome of a release.
func (e *entry) onReleaseReplyLocked(now time.Time, c *command, reply script.Reply, res result) {
	if reply.Err != nil && !script.IsWrongType(reply.Err) { // a key of another type holds nothing of this client
		e.onReleaseErrorLocked(now, c, reply)
		return
	}
	e.claim.releaseConfirmed()
	e.releaseOrphansLocked()
	e.completeReleasesLocked(now, c.ops, res.code == codeOK || reply.Resent) // a hook's retry finds the lock released
	e.afterReleaseLocked(res.subscribers)
	if res.subscribers < 0 {
		e.afterUnlockLocked(func() { e.svc.OnPublishDenied(e.id.key) })
	}
}

// afterReleaseLocked decides when the waiters try next after a release that notified the given number of subscribers.
func (e *entry) afterReleaseLocked(subscribers int) {
	for l := range e.active.waiters.allLines() {
		if l.id != lineFair || subscribers <= 0 { // otherwise the next ticket has been notified
			l.attemptNow()
		}
	}
}

// onReleaseErrorLocked handles a release that got no reply, or an error reply. It is retried in both cases.
func (e *entry) onReleaseErrorLocked(now time.Time, c *command, reply script.Reply) {
	e.claim.releaseFailed(reply.MaybeRan)
	e.svc.Drain.NoteReleaseError(reply.Err)
	if !reply.ShouldRetry() {
		e.active.retry.onReleaseRejected(now)
		e.completeOpsLocked(c.ops, rejectionError(reply))
		e.failWaitersLocked(reply.Err) // their attempts would wait for this release
	}
}
