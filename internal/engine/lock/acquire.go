package lock

import (
	"errors"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/engine/lease"
	"github.com/holdfast-go/holdfast/internal/engine/sched"
)

// onAcquireReplyLocked handles the outcome of an acquire.
func (e *entry) onAcquireReplyLocked(now time.Time, c *command, reply script.Reply, res result) {
	if reply.Err != nil {
		e.onAcquireErrorLocked(now, c, reply)
		return
	}
	w := c.waiter
	c.line.lastReplied = c.line.lastSent
	e.served = e.served || res.code == codeOK || res.code == codeBusy
	if t := c.tickets.attempt; t != nil && (res.code == codeOK || res.code == codeBusy) {
		t.maybeGranted = false
		e.onFairBatchLocked(now, c, res)
		defer e.settleFairLineLocked(c, res.head)
	}
	if c.args.Clients.Mode != "" && (res.code == codeOK || res.code == codeBusy) {
		c.line.contender.OnReply(res.clients)
	}
	if res.code == codeOK || res.code == codeNotHeld {
		e.completeReleasesLocked(now, c.ops, res.code == codeOK) // see handOffByAcquireLocked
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

// onGrantedLocked handles a successful acquire: the claim becomes owned, and waiters get their grants. If nobody
// can use it, the claim stays without a grant, and the next command releases it.
func (e *entry) onGrantedLocked(now time.Time, c *command, sentAt time.Time, res result) {
	req := &c.waiter.req
	sharedID := req.kind.sharesHolderID() && !req.isResume()
	if e.claim.owned && !sharedID && c.args.HolderID != e.claim.holderID {
		// Redis has granted a new holder ID, so the key of the old claim was gone.
		e.onKeyMissingLocked(now)
	}
	if t := c.tickets.attempt; t != nil && t.isWanted() {
		if t.waiter.isStaleReply(now, sentAt, res.ttl) { // releasing would cost it its position
			t.waiter.staleReplies++
			t.maybeGranted = true
			return
		}
		t.state = ticketGone
		defer e.rejoinIfWaitingLocked(t.waiter)
	}
	if t := c.line.ticket; t != nil {
		t.state = ticketGone
		c.line.ticket = nil
	}
	if !e.claim.owned {
		holderID := c.args.HolderID
		if sharedID && c.args.CurrentHolderID != "" {
			holderID = c.args.CurrentHolderID
		}
		slice := e.active.contention.slice(now, e.svc.Runner.RoundTrip())
		if c.line.id == lineExclusive && !req.blocks && c.args.Clients.Mode != sched.Wait { // it wasn't this client's turn
			slice = 0
		}
		if req.kind.SharesWithStrings { // those who poll for a string need to find the lock free
			slice = 0
		}
		e.claim.acquired(now, req, holderID, max(c.args.Lease, res.ttl), slice)
		if c.line.id == lineExclusive {
			e.claim.limitHandoffs(now.Add(e.active.contention.takeHandoffShare()))
		}
	}
	e.claim.setSynced(c.args.counts())
	e.active.contention.forgetRefusals()
	c.line.poller.Restart()
	if c.line.id != lineFair {
		c.line.attemptNow()
	} else if c.line.poller != nil { // the next waiter makes no attempt if the release reaches another client
		c.line.poller.Arm(now, sched.Front, 0) // one poll finds out its real place
	}

	if c.line.id == lineReaders {
		for _, w := range c.waiters() {
			e.grantAcquiredLocked(now, w, sentAt, res)
		}
		e.onReadersGrantedLocked(now, c, sentAt, res)
	} else {
		e.grantAcquiredLocked(now, e.granteeLocked(now, c), sentAt, res)
	}
	for _, w := range c.line.tries.list() { // they shared the acquire with the waiter that won it
		if w.hasReply() && e.blockedLocallyLocked(w) {
			e.failWaiterLocked(w, e.errBusyLocked(&w.req, &errs.NotAcquiredError{Name: e.name, Remaining: res.ttl, Holder: e.claim.holderID}))
		}
	}
}

// granteeLocked returns the waiter that a successful acquire or handoff is for, unless that is for the readers. The claim
// belongs to the client, so an exclusive lock goes to the waiter that is next now.
func (e *entry) granteeLocked(now time.Time, c *command) *waiter {
	if c.line.id == lineExclusive && !e.isHeldLocked() {
		if w := c.line.Next(now, e.needLocked()); w != nil && c.waiter.req.hasSameTerms(&w.req) {
			return w
		}
	}
	return c.waiter
}

// grantAcquiredLocked gives w its grant after a successful acquire or handoff, if it can use it.
func (e *entry) grantAcquiredLocked(now time.Time, w *waiter, sentAt time.Time, res result) {
	req := &w.req
	if w.state != waiterWaiting || w.isStaleReply(now, sentAt, res.ttl) || e.isClosing() {
		w.staleReplies++
		if req.isResume() {
			e.restoreHandleLocked(now, w, nil)
		}
		return
	}
	if req.isTooLate(now, e.svc.CommandTimeout) {
		e.failWaiterLocked(w, e.wrapError("lock", errTooLate))
		return
	}
	parent, grantable, _ := e.canGrantLocked(&req.scope, req.kind.Mode)
	siblingEntered := !grantable && !req.isResume() // in memory, while the acquire was in flight
	if siblingEntered || e.transfer.isRestore() {   // a restore would move the new hold to the handle
		return
	}
	if e.transfer.isDetach() && e.grants.len() > 0 { // the two holds would share one holder ID
		e.finishTransferLocked(e.errDetachNested(e.grants.len() + 1))
	}
	g := e.addGrantLocked(now, req, parent, max(res.token, req.resume.token), grantActive)
	e.attachLeaseLocked(g, req, sentAt, res)
	e.finishWaiterLocked(w, g, nil)
}

// maxStaleReplies is how often a lease is requested again before the waiter accepts a stale one.
const maxStaleReplies = 3

// isStaleReply reports whether so little of a granted lease remains that it should be requested again. Either the
// reply was slow, or the server's clock has jumped ahead of this client's estimate.
func (w *waiter) isStaleReply(now, sentAt time.Time, ttl time.Duration) bool {
	requested := w.req.lease
	usable := w.req.usableTTL(ttl)
	shortened := usable < requested/4
	expired := now.Sub(sentAt) >= usable-lease.Margin(usable)
	worthRetrying := requested >= 10*lease.Margin(requested) && w.staleReplies < maxStaleReplies
	return (shortened || expired) && worthRetrying
}

// onBusyLocked handles an acquire that found the lock held by another client, or others ahead in its queue.
func (e *entry) onBusyLocked(now time.Time, c *command, res result) {
	w := c.waiter
	l := c.line
	e.active.contention.onBusy(now, l.id, res)
	if c.tickets.attempt == nil {
		e.claim.acquireBusy()
	}
	if l.id == lineResume {
		e.failWaiterLocked(w, e.errBusyLocked(&w.req, e.active.contention.lastError(e.name, &w.req)))
		return
	}
	for _, try := range l.tries.list() {
		if try.hasReply() {
			e.warnLeavingWaiterLocked(now, try, nil) // a reader behind a writer that waits for a local reader
			e.failWaiterLocked(try, e.errBusyLocked(&try.req, e.active.contention.lastError(e.name, &try.req)))
		}
	}
	if l.id == lineReaders {
		e.claim.shareUntil(time.Time{})
	}

	kind := w.req.kind
	interval := e.svc.Waits.Poll
	ttl := res.ttl
	switch {
	case l.id == lineFair: // see onFairBatchLocked
		if l.blocking > 0 {
			e.pollerLocked(l).Arm(now, res.place, 0)
		}
		return
	case kind.Backoff != nil:
		interval = c.backoff
		if c.backoffErr != nil {
			e.failWaiterLocked(w, c.backoffErr)
		}
	case l.blocking == 0:
	case l.id == lineReaders:
		e.subscribeLocked(l, c.args.Channel)
		var afterMiss time.Duration
		if t := l.ticket; t != nil {
			t.missed.record(now, res.readerTicket)
			afterMiss = t.missed.Poll(now, interval, missedPhasePoll)
		}
		l.poller.Arm(now, sched.Reader, afterMiss)
	default:
		if res.clients.OfferEnds > 0 && ttl == 0 { // the lock is free, but offered to another client
			ttl = -1
		}
		interval = l.contender.Await(now, c.args.name(), res.clients, ttl, e.notifier(l.id))
		ttl = -1 // the interval allows for it
		if res.isString {
			interval = min(interval, stringPoll(res.clients.Place))
		}
	}
	// The front client must refresh its ticket, which keeps new readers out for every waiting writer.
	if l.ticket != nil && res.clients.Place <= sched.Front {
		interval = min(interval, e.heartbeatInterval(kind.Queue))
	}
	l.attemptAfter(now, interval, ttl)
}

// stringPoll returns the delay before the next attempt while another library holds the lock. Clients behind the front
// poll only in case it has failed.
func stringPoll(place sched.Place) time.Duration {
	if place > sched.Front {
		return task.Jitter(time.Second)
	}
	return task.Jitter(20 * time.Millisecond)
}

// onAcquireErrorLocked handles an acquire that got no reply, or an error reply.
func (e *entry) onAcquireErrorLocked(now time.Time, c *command, reply script.Reply) {
	if reply.MaybeRan || reply.PartiallyRan {
		e.onAcquireUnconfirmedLocked(c, reply.SentAt)
	}
	w := c.waiter
	err := e.wrapError("lock", reply.Err)
	// An unknown error reply, as from a misconfigured proxy, is retried for the command timeout only.
	persistent := errors.Is(err, errs.ErrDenied) && now.Sub(e.active.retry.failingSince) > e.svc.CommandTimeout
	switch {
	case reply.PartiallyRan, errors.Is(err, errs.ErrNotReplicated):
		for _, w := range c.waiters() {
			e.undoAcquireLocked(now, w, reply, err)
		}
	case reply.ShouldRetry() && !persistent:
	case w.req.isResume() && w.state == waiterWaiting && e.claim.state(now) == claimUncertain:
		e.moveWaiterLocked(w, waiterUndoing) // an earlier attempt may have taken the handle
		e.restoreHandleLocked(now, w, err)
	default:
		for _, w := range c.waiters() {
			e.failWaiterLocked(w, err)
		}
	}
}

// onAcquireUnconfirmedLocked records that an acquire may have written something.
func (e *entry) onAcquireUnconfirmedLocked(c *command, sentAt time.Time) {
	for _, t := range c.tickets.join {
		e.active.tickets.trackDelayedAcquire(t, sentAt.Add(commandLifetime(c.args.Lease)))
	}
	t := c.tickets.attempt
	if t != nil { // its retry or its dequeue cleans up
		e.active.tickets.markMaybeGranted(t)
	}
	if t == nil || e.claim.owned {
		e.claim.acquireUnconfirmed(sentAt.Add(c.args.Lease))
	}
	c.line.attemptNow()
}

// undoAcquireLocked removes what a failed acquire wrote, and then fails its waiter with err. Nothing is left in
// Redis when the caller gets the error.
func (e *entry) undoAcquireLocked(now time.Time, w *waiter, reply script.Reply, err error) {
	if w.state != waiterWaiting {
		return
	}
	e.moveWaiterLocked(w, waiterUndoing)
	switch {
	case w.req.isResume() && reply.Unconfirmed:
		e.restoreHandleLocked(now, w, err)
	case w.ticket != nil && w.ticket.maybeGranted:
		w.ticket.errAfterDequeue = err
	default:
		e.addOpLocked(&pendingOp{kind: opRollback, waiter: w, errAfterRollback: err})
	}
}
