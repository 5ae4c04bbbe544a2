package lock

import (
	"fmt"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/conn/script"
)

// transfer moves the claim to the holder ID of a handle. It is one of two things:
//
//   - A detach moves a grant, and its caller waits for the result.
//   - A restore undoes a Resume that failed or was canceled, so that the handle stays valid. The Resume may
//     never have run, so a restore can be in progress while the claim isn't owned.
type transfer struct {
	toHolderID string
	// deferredLoss is the report of a renewal that found another holder ID. The transfer's reply decides
	// whether it is a loss.
	deferredLoss error

	// Of a detach.
	grant       *grant
	done        chan error // one slot
	maybeMoved  bool       // an attempt that failed may have run
	isNewHandle bool       // the caller will rely on it, so replicas must acknowledge it

	// Of a restore.
	failedWaiter *waiter
	failErr      error     // for failedWaiter once the handle is restored; nil if it doesn't wait for that
	firstSeq     uint64    // see Args.FirstSeq
	giveUpAt     time.Time // retries stop then
}

// isDetach reports whether t is a detach. t may be nil.
func (t *transfer) isDetach() bool { return t != nil && t.grant != nil }

// isRestore reports whether t is a restore. t may be nil.
func (t *transfer) isRestore() bool { return t != nil && t.grant == nil }

func (t *transfer) String() string {
	if t.isDetach() {
		return "detach"
	}
	return "restore"
}

// resumeCall builds the acquire of a Resume: a transfer from the handle's holder ID to this client's.
func (w *waiter) resumeCall(args Args) script.Call {
	args.ToHolderID = args.HolderID
	args.HolderID = w.req.resume.holderID
	args.FirstSeq = w.firstSeq
	return w.req.kind.Transfer(args)
}

// checkDetachLocked returns why g can't be detached, or nil.
func (e *entry) checkDetachLocked(now time.Time, g *grant) error {
	switch holds := e.holdsLocked().total(); {
	case !g.isLive():
		return g.endedError(now)
	case holds > 1:
		return e.errDetachNested(holds)
	case e.transfer != nil:
		return fmt.Errorf("%w: detach %s: an earlier call has no reply yet", errs.ErrUnavailable, errs.Quote(e.name))
	}
	return nil
}

// beginDetachLocked starts to move g to the holder ID of t.
func (e *entry) beginDetachLocked(g *grant, t *transfer) {
	t.grant = g
	t.done = make(chan error, 1)
	e.transfer = t
	e.wakeSenderLocked()
}

// restoreHandleLocked undoes the Resume of w. If err isn't nil, w fails with it afterwards. If this client has other
// read holds, the resumed one shares their holder ID and can't be separated again. The handle is used up then.
func (e *entry) restoreHandleLocked(now time.Time, w *waiter, err error) {
	if e.isHeldLocked() || e.transfer.isDetach() {
		e.claim.setSynced(unknownCounts)
		e.claim.reserve(w.req.resume.reservedUntil)
		if err != nil {
			e.finishWaiterLocked(w, nil, err)
		}
		return
	}
	e.transfer = &transfer{
		toHolderID:   w.req.resume.holderID,
		failedWaiter: w,
		failErr:      err,
		firstSeq:     w.firstSeq,
		giveUpAt:     now.Add(max(e.claim.maxLease, e.svc.Lease)),
	}
}

// detachAwaitsCountLocked reports whether Redis may lack the hold that is to be detached: a read that was taken inside a write
// whose release is unconfirmed. The transfer would take that for a loss.
func (e *entry) detachAwaitsCountLocked() bool {
	t := e.transfer
	return t.isDetach() && !t.maybeMoved && t.grant.kind.Mode == Read && e.claim.synced[Read] <= 0 && len(e.pending) > 0
}

// transferCommandLocked makes the command of the current transfer.
func (e *entry) transferCommandLocked(now time.Time) *command {
	kind := e.claim.kind
	args := e.argsLocked(now, kind)
	args.ToHolderID = e.transfer.toHolderID
	args.FirstSeq = e.transfer.firstSeq
	args.Lease = max(e.svc.Lease, args.Lease)
	// A detached grant may have another mode than the claim's first one. A restore has no grant to count.
	restoresRead := args.Writes == 0 && kind.Mode == Read
	if args.Reads == 1 || restoresRead {
		args.Reads = 1
		args.ReadLease = args.Lease
	} else {
		args.Writes = 1
		args.WriteLease = args.Lease
	}
	e.claim.leaseRequested(args.Lease)
	return e.newCommand(command{kind: cmdTransfer, grantsLease: e.transfer.isNewHandle, build: kind.Transfer, args: args})
}

// onTransferReplyLocked handles the outcome of a transfer.
func (e *entry) onTransferReplyLocked(now time.Time, reply script.Reply, res result) {
	t := e.transfer
	switch {
	case t == nil: // it was aborted meanwhile
	case reply.Err == nil && t.isDetach() && res.code != codeOK:
		e.loseClaimLocked(now, e.errKeyMissing())
	case reply.Err == nil:
		e.onTransferredLocked(now, res.code == codeOK)
	case reply.ShouldRetry(): // a detach is retried until its caller aborts it
		t.maybeMoved = t.maybeMoved || reply.MaybeRan
		if !t.isDetach() && !now.Before(t.giveUpAt) {
			e.claim.transferTimedOut()
			e.finishTransferLocked(nil)
		}
	case t.isDetach() && (t.maybeMoved || reply.MaybeRan || reply.PartiallyRan):
		e.abortDetachLocked(now)
		t.done <- fmt.Errorf("%w: %w", errs.ErrUncertain, reply.Err)
	case t.deferredLoss != nil:
		e.loseClaimLocked(now, t.deferredLoss)
	default: // rejected; the hold continues
		e.finishTransferLocked(reply.Err)
	}
}

// onTransferredLocked ends the claim, which now belongs to the handle. wasHeld is false if a restore found nothing
// to move.
func (e *entry) onTransferredLocked(now time.Time, wasHeld bool) {
	e.claim.clear()
	if g := e.transfer.grant; g != nil {
		e.releaseGrantLocked(now, g)
		e.dropMarginsLocked()     // g may have expired while the transfer was in flight
		e.claim.dropReservation() // the handle carries it
		e.failOpsOfLocked(now, g)
	}
	e.completeReleasesLocked(now, e.pending, wasHeld) // of earlier holds that handed the lock off
	e.finishTransferLocked(nil)
}

// finishTransferLocked ends the current transfer and reports its result to whoever waits for it.
func (e *entry) finishTransferLocked(err error) {
	t := e.transfer
	e.transfer = nil
	if t.isDetach() {
		t.done <- err
	}
	if t.failErr != nil {
		e.finishWaiterLocked(t.failedWaiter, nil, t.failErr)
	}
}

// abortDetachLocked ends a hold whose detach got no reply. The lock is released under both holder IDs: under this
// client's first, so that no delayed duplicate can transfer it afterwards.
func (e *entry) abortDetachLocked(now time.Time) {
	orphan := e.argsLocked(now, e.claim.kind)
	orphan.HolderID = e.transfer.toHolderID
	orphan.ReservedUntil = int64(e.reservedUntilLocked(now))
	e.orphans = append(e.orphans, e.claim.kind.Release(orphan))
	e.releaseGrantLocked(now, e.transfer.grant)
	e.transfer = nil // only now: it prevents a handoff of a lock that may have moved
	e.wakeSenderLocked()
}

// releaseOrphansLocked releases, in the background, what the handles of aborted detaches may hold.
func (e *entry) releaseOrphansLocked() {
	for _, release := range e.orphans {
		e.svc.Tasks.Go(func() {
			if reply := e.svc.Send(e.svc.Tasks.Context(), release); reply.Err != nil {
				e.svc.Notify.Log.Warn("holdfast: could not undo a detach that got no reply; the lock is free when its lease expires", "name", e.name, "cause", reply.Err)
			}
		})
	}
	e.orphans = nil
}
