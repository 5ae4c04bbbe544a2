package lock

import (
	"errors"
	"slices"
	"time"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/lease"
	"github.com/holdfast-go/holdfast/internal/script"
)

// onAcquireReplyLocked handles the outcome of an acquire.
func (e *entry) onAcquireReplyLocked(now time.Time, c *command, reply script.Reply, res result) {
	if reply.Err != nil {
		e.onAcquireErrorLocked(now, c, reply)
		return
	}
	w := c.waiter
	if w.ticket != nil {
		w.ticket.maybeGranted = false
	}
	for _, other := range e.waiters {
		other.replied = other.replied || other.attempted
	}
	switch {
	case res.code == codeOK:
		e.onGrantedLocked(now, c, reply.SentAt, res)
	case res.code == codeBusy:
		e.onBusyLocked(now, c, res)
	case res.code == codeNotHeld && w.req.isResume(): // the handle was used before, or has expired
		e.failWaiterLocked(w, e.errNotHeld(errs.Lost))
	case res.code == codeNotHeld: // the holds that this acquire was to join are gone
		e.onKeyMissingLocked(now)
	case res.code == codeWrongLayout:
		e.failWaiterLocked(w, errWrongLayout)
	case res.code == codeBadToken:
		e.failWaiterLocked(w, errBadToken)
	}
}

// onGrantedLocked handles a successful acquire: the claim becomes owned, and the waiter gets its grant. If the
// waiter can't use it, the claim stays without a grant, and the next command releases it.
func (e *entry) onGrantedLocked(now time.Time, c *command, sentAt time.Time, res result) {
	w, req := c.waiter, &c.waiter.req
	sharedID := req.kind.sharesHolderID() && !req.isResume()
	if e.claim.owned && !sharedID && c.args.HolderID != e.claim.holderID {
		e.onKeyMissingLocked(now) // or Redis would have replied busy
	}
	waiting, stale := w.state == waiterWaiting, w.isStaleReply(now, sentAt, res.ttl)
	if stale && waiting && w.ticket != nil && !sharedID { // releasing would cost it its position
		w.staleReplies++
		w.ticket.maybeGranted = true
		return
	}

	if !e.claim.owned {
		holderID := c.args.HolderID
		if sharedID && c.args.CurrentHolderID != "" {
			holderID = c.args.CurrentHolderID
		}
		e.claim.acquired(req.kind, holderID, max(c.args.Lease, res.ttl), e.active.contention.sliceEnd(sentAt))
	}
	e.claim.setSynced(c.args.counts())
	e.active.contention.onGranted()

	if !waiting || stale || e.isClosing() {
		w.staleReplies++
		if req.isResume() {
			e.restoreHandleLocked(now, w, nil)
		}
		return
	}
	parent, grantable, _ := e.canGrantLocked(&req.scope, req.kind.Mode)
	siblingEntered := !grantable && !req.isResume() // in memory, while the acquire was in flight
	if siblingEntered || e.transfer.isRestore() {   // a restore would move the new hold to the handle
		w.attempted = false
		return
	}
	if e.transfer.isDetach() && len(e.grants) > 0 { // the two holds would share one holder ID
		e.finishTransferLocked(e.errDetachNested(len(e.grants) + 1))
	}
	g := e.addGrantLocked(now, req, parent, max(res.token, req.resume.token), grantActive)
	e.attachLeaseLocked(g, req, sentAt, res)
	e.finishWaiterLocked(w, g, nil)
	e.failBlockedTriesLocked(res.ttl)
}

// failBlockedTriesLocked fails the single attempts that shared an acquire with the waiter that won it.
func (e *entry) failBlockedTriesLocked(ttl time.Duration) {
	for _, w := range slices.Clone(e.waiters) {
		if w.failsIfBusy() && w.attempted && e.blockedLocallyLocked(w) {
			e.failWaiterLocked(w, e.errBusyLocked(&w.req, ttl, e.claim.holderID))
		}
	}
}

// maxStaleReplies is how often a lease is requested again before the waiter accepts a stale one.
const maxStaleReplies = 3

// isStaleReply reports whether so little of a granted lease remains that it should be requested again. Either the
// reply was slow, or the server's clock has jumped ahead of this client's estimate.
func (w *waiter) isStaleReply(now, sentAt time.Time, ttl time.Duration) bool {
	requested, usable := w.req.lease, w.req.usableTTL(ttl)
	shortened := usable < requested/4
	expired := now.Sub(sentAt) >= usable-lease.Margin(usable)
	worthRetrying := requested >= 10*lease.Margin(requested) && w.staleReplies < maxStaleReplies
	return (shortened || expired) && worthRetrying
}

// onBusyLocked handles an acquire that found the lock held by another client.
func (e *entry) onBusyLocked(now time.Time, c *command, res result) {
	w, contention := c.waiter, &e.active.contention
	contention.onBusy(now, res)
	if w.ticket != nil {
		if w.failsIfBusy() {
			e.failWaiterLocked(w, e.errBusyLocked(&w.req, res.ttl, res.holderID))
		} else {
			e.onQueuedLocked(now, w, res.ttl)
		}
		return
	}

	e.claim.acquireBusy()
	interval := e.svc.Waits.Poll
	if w.req.kind.Backoff != nil {
		interval = c.backoff
		if c.backoffErr != nil {
			e.failWaiterLocked(w, c.backoffErr)
		}
	} else if e.needsSubscriptionLocked() {
		contention.setSubscription(e.svc.Waits.Subscribe(w.req.kind.Channel(e.id.key)))
	}
	contention.attemptAt(nextAttemptAt(now, interval, res.ttl))
	for _, other := range slices.Clone(e.waiters) {
		if other.failsIfBusy() && other.attempted && other.ticket == nil { // a ticket gets its own reply
			e.failWaiterLocked(other, e.errBusyLocked(&other.req, res.ttl, res.holderID))
		}
	}
}

// needsSubscriptionLocked reports whether any waiter would use a subscription that the entry doesn't have yet.
func (e *entry) needsSubscriptionLocked() bool {
	if e.active.contention.sub != nil {
		return false
	}
	return slices.ContainsFunc(e.waiters, func(w *waiter) bool { return w.req.blocks && w.ticket == nil })
}

// onAcquireErrorLocked handles an acquire that got no reply, or an error reply.
func (e *entry) onAcquireErrorLocked(now time.Time, c *command, reply script.Reply) {
	e.resetAttemptsLocked()
	if reply.MaybeRan || reply.PartiallyRan {
		e.onAcquireUnconfirmedLocked(c, reply.SentAt)
	}
	w, err := c.waiter, e.wrapError("lock", reply.Err)
	// An unknown error reply, as from a proxy, is retried for the command timeout only.
	persistent := errors.Is(err, errs.ErrDenied) && now.Sub(e.active.retry.failingSince) > e.svc.CommandTimeout
	switch {
	case reply.PartiallyRan, errors.Is(err, errs.ErrNotReplicated):
		e.undoAcquireLocked(now, w, err)
	case reply.ShouldRetry() && !persistent:
	case w.req.isResume() && w.state == waiterWaiting && e.claim.state(now) == claimUncertain:
		e.moveWaiterLocked(w, waiterUndoing) // an earlier attempt may have taken the handle
		e.restoreHandleLocked(now, w, err)
	default:
		e.failWaiterLocked(w, err)
	}
}

// onAcquireUnconfirmedLocked records that an acquire may have written something.
func (e *entry) onAcquireUnconfirmedLocked(c *command, sentAt time.Time) {
	w := c.waiter
	if w.ticket != nil {
		w.ticket.maybeGranted = true
		e.active.tickets.trackDelayedAcquire(w, sentAt.Add(commandLifetime(c.args.Lease)))
	}
	switch {
	case e.claim.owned:
		e.claim.acquireUnconfirmed(sentAt.Add(c.args.Lease))
	case w.ticket == nil: // otherwise its dequeue cleans up
		e.claim.acquireUnconfirmed(sentAt.Add(c.args.Lease))
		e.active.contention.attemptNow() // to take over what it may have been granted
	}
}

// undoAcquireLocked removes what a failed acquire wrote, and then fails its waiter with err. Nothing is left in
// Redis when the caller gets the error.
func (e *entry) undoAcquireLocked(now time.Time, w *waiter, err error) {
	if w.state != waiterWaiting {
		return
	}
	e.moveWaiterLocked(w, waiterUndoing)
	switch {
	case w.req.isResume() && errors.Is(err, errs.ErrNotReplicated):
		e.restoreHandleLocked(now, w, err)
	case w.ticket != nil:
		w.ticket.errAfterDequeue = err
		e.active.tickets.scheduleDequeue(w)
	default:
		e.addOpLocked(newRollbackOp(w, err))
	}
}
