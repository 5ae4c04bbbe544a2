package lock

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/wait"
)

// waitMode is what a busy reply means for a waiter.
type waitMode uint8

const (
	waitBlocking waitMode = iota // it keeps waiting
	waitTryOnce                  // it fails; the call doesn't wait at all
	waitFinalTry                 // it fails; the wait has timed out
)

func (m waitMode) String() string {
	return [...]string{waitBlocking: "blocking", waitTryOnce: "try-once", waitFinalTry: "final-try"}[m]
}

// waiterState is how far a call has come.
type waiterState uint8

const (
	waiterWaiting    waiterState = iota // in entry.waiters
	waiterReentering                    // has a pending grant that Redis must confirm
	waiterUndoing                       // has failed; gets its error once Redis is cleaned up
	waiterDone                          // the result is set and done is closed
	waiterCanceled                      // the caller has returned without a result
)

func (s waiterState) String() string {
	return [...]string{
		waiterWaiting:    "waiting",
		waiterReentering: "reentering",
		waiterUndoing:    "undoing",
		waiterDone:       "done",
		waiterCanceled:   "canceled",
	}[s]
}

// waiter is a call of Lock, TryLock or Resume that couldn't be granted in memory. The entry's mutex guards its
// fields, except req and done, until done is closed.
type waiter struct {
	req    request
	ticket *ticket // nil unless it waits in a queue in Redis

	state        waiterState
	mode         waitMode
	attempted    bool      // an attempt that covers it was sent after it arrived
	replied      bool      // such an attempt got a reply
	staleReplies int       // successful replies that arrived too late to use
	firstSeq     uint64    // sequence number of its first attempt to resume; 0 before that
	warnAt       time.Time // when to warn of a self-deadlock; zero: never

	grant *grant
	err   error
	done  chan struct{}
}

func (w *waiter) String() string { return fmt.Sprintf("%v:%v:%v", w.req.kind.Mode, w.mode, w.state) }

// failsIfBusy reports whether the next busy reply ends the call.
func (w *waiter) failsIfBusy() bool { return w.mode != waitBlocking }

// covers reports whether the reply to an attempt for w also applies to other. It doesn't if either resumes a
// handle, or if they want different kinds of lock.
func (w *waiter) covers(other *waiter) bool {
	if other == w {
		return true
	}
	return !w.req.isResume() && !other.req.isResume() && w.req.kind.ID == other.req.kind.ID
}

// checkAdmissionLocked returns an error if a new call may neither get a grant nor wait for one.
func (e *entry) checkAdmissionLocked(now time.Time, req *request, grantable bool) error {
	upgrades := func(r *request) bool {
		return r.kind.Mode == Write && e.liveEnclosingLocked(&r.scope).chainCounts()[Read] > 0
	}
	switch {
	case req.nonReentrant && e.liveEnclosingLocked(&req.scope) != nil:
		return errs.ErrReentry
	case grantable:
		return nil
	case !req.blocks:
		return e.errBusyLocallyLocked(now, req)
	case upgrades(req) && slices.ContainsFunc(e.waiters, func(w *waiter) bool { return upgrades(&w.req) }):
		return errs.ErrUpgrade // each would wait for the other's read hold
	}
	return nil
}

// enqueueLocked appends a waiter to the local queue.
func (e *entry) enqueueLocked(now time.Time, req *request) *waiter {
	e.ensureActiveLocked()
	e.active.retry.onNewWaiter()
	if len(e.waiters) == 0 {
		e.active.contention.onFirstWaiter()
	}
	w := &waiter{req: *req, mode: waitTryOnce, done: make(chan struct{})}
	if req.blocks {
		w.mode = waitBlocking
	}
	if req.blocks && req.kind.Queue != nil {
		w.ticket = newTicket()
	}
	if req.maxWait <= 0 || req.maxWait > deadlockWarnAfter { // a shorter wait has the hint in its error
		w.warnAt = req.start.Add(deadlockWarnAfter)
	}
	e.waiters = append(e.waiters, w)
	if len(e.grants)+len(e.waiters) > 1 {
		e.setTimerLocked(now, req.start.Add(min(deadlockWarnAfter, e.svc.Waits.Poll)))
	}
	return w
}

// moveWaiterLocked changes the state of a waiter, and removes it from the local queue if it is there.
func (e *entry) moveWaiterLocked(w *waiter, to waiterState) {
	if w.state == waiterWaiting {
		if i := slices.Index(e.waiters, w); i == 0 { // the usual case, in constant time
			e.waiters[0] = nil
			e.waiters = e.waiters[1:]
		} else {
			e.waiters = slices.Delete(e.waiters, i, i+1)
		}
	}
	w.state = to
}

// requeueLocked puts a waiter whose pending grant was lost back at the head of the local queue.
func (e *entry) requeueLocked(w *waiter) {
	w.state = waiterWaiting
	e.waiters = slices.Insert(e.waiters, 0, w)
	e.active.tickets.cancelDequeue(w)
}

// finishWaiterLocked gives a waiter its result, unless its caller has returned.
func (e *entry) finishWaiterLocked(w *waiter, g *grant, err error) {
	if w.state == waiterCanceled {
		return
	}
	e.moveWaiterLocked(w, waiterDone)
	w.grant, w.err = g, err
	close(w.done)
}

// failWaiterLocked fails w with err if it is still in the local queue.
func (e *entry) failWaiterLocked(w *waiter, err error) {
	if w.state == waiterWaiting {
		e.active.tickets.scheduleDequeue(w)
		e.finishWaiterLocked(w, nil, err)
	}
}

// failWaitersLocked fails the whole local queue with the error of a command.
func (e *entry) failWaitersLocked(cause error) {
	for len(e.waiters) > 0 {
		e.failWaiterLocked(e.waiters[0], e.wrapError("lock", cause))
	}
}

// resetAttemptsLocked records that the last attempt decided nothing.
func (e *entry) resetAttemptsLocked() {
	for _, w := range e.waiters {
		w.attempted = false
	}
}

// candidate is the waiter without a ticket for which the next attempt is made.
type candidate struct {
	waiter *waiter // nil if there is none
	urgent bool    // somebody needs a fresh reply now, whatever contention.nextAttempt says
}

// consider updates the candidate with w, the next waiter that no local hold blocks.
func (c *candidate) consider(w *waiter) {
	// Resume goes first: nobody else can acquire while the handle holds the lock.
	if c.waiter == nil || (w.req.isResume() && !c.waiter.req.isResume()) {
		c.waiter = w
	}
	if w.failsIfBusy() && !w.attempted && !c.urgent {
		c.urgent = true
		if c.waiter.attempted && !c.waiter.covers(w) {
			c.waiter = w
		}
	}
}

// admitLocked goes through the local queue. It fails the waiters that can't succeed, grants re-entries, and returns
// the candidate among the rest.
func (e *entry) admitLocked(now time.Time) (next candidate) {
	for i := 0; i < len(e.waiters); {
		w := e.waiters[i]
		parent, grantable, err := e.recheckWaiterLocked(now, w)
		switch {
		case err != nil:
			e.failWaiterLocked(w, err)
		case !grantable:
		case parent != nil && e.canReenterLocked(&w.req):
			e.reenterLocked(now, w, parent)
		case w.ticket == nil:
			next.consider(w)
		}
		if w.state == waiterWaiting { // otherwise the next waiter has moved to index i
			i++
		}
	}
	return next
}

// recheckWaiterLocked is canGrantLocked for a queued waiter. The error says why the waiter must fail now.
func (e *entry) recheckWaiterLocked(now time.Time, w *waiter) (parent *grant, grantable bool, err error) {
	req := &w.req
	parent, grantable, err = e.canGrantLocked(&req.scope, req.kind.Mode)
	switch {
	case parent != nil && req.nonReentrant:
		err = errs.ErrReentry
	case err != nil:
	case !grantable && w.failsIfBusy():
		err = e.errBusyLocallyLocked(now, req)
	case grantable && parent != nil && req.isResume() && req.kind.Mode == Write:
		err = e.errBusyLocallyLocked(now, req) // a valid handle would have blocked parent
	}
	return parent, grantable, err
}

// blockedLocallyLocked reports whether w waits for a hold of this client rather than for Redis.
func (e *entry) blockedLocallyLocked(w *waiter) bool {
	if w.state == waiterReentering || w.state == waiterUndoing {
		return false
	}
	_, grantable, _ := e.canGrantLocked(&w.req.scope, w.req.kind.Mode)
	return !grantable
}

// beginFinalTryLocked is called when a wait times out. It returns how much longer the caller waits for one last
// attempt, or 0 if there is none. An earlier busy reply isn't enough: a release may have gone unnoticed, or
// Redis may have failed since.
func (e *entry) beginFinalTryLocked(now time.Time, w *waiter) time.Duration {
	if w.failsIfBusy() || e.blockedLocallyLocked(w) {
		return 0
	}
	w.mode = waitFinalTry
	e.wakeSenderLocked()
	waited := now.Sub(w.req.start)
	if !w.replied && waited < wait.MinFirstAttempt {
		return max(wait.MinFirstAttempt-waited, wait.MinLaterAttempt)
	}
	if e.active.retry.lastErr != nil {
		return 0
	}
	w.attempted, w.replied = false, false
	if w.ticket != nil {
		w.ticket.nextAttempt = time.Time{}
	}
	return e.svc.Waits.LaterAttemptTime()
}

// cancelWaiterLocked withdraws a call and returns its error. cancelErr is the error of its context or of Close,
// or nil if its wait timed out. A grant that the caller hasn't received is released in the background.
func (e *entry) cancelWaiterLocked(now time.Time, w *waiter, cancelErr error) error {
	e.ensureActiveLocked()
	if w.state == waiterDone {
		e.discardGrantLocked(now, w)
		if w.err != nil && !errors.Is(w.err, errs.ErrNotAcquired) {
			return w.err
		}
		return e.errWaitEndedLocked(now, w, cancelErr)
	}
	// Waking the sender for each of many canceled waiters would take quadratic time.
	affectsSender := w.hasTicketInRedis() || w.firstSeq > 0 || len(e.waiters) <= 1
	if e.withdrawFromOpsLocked(now, w) {
		affectsSender = true
	}
	e.moveWaiterLocked(w, waiterCanceled)
	e.active.tickets.scheduleDequeue(w)
	if w.firstSeq > 0 {
		e.restoreHandleLocked(now, w, nil)
	}
	if affectsSender {
		e.wakeSenderLocked()
	}
	return e.errWaitEndedLocked(now, w, cancelErr)
}

// discardGrantLocked releases the grant of a waiter whose caller was canceled before it received it.
func (e *entry) discardGrantLocked(now time.Time, w *waiter) {
	g := w.grant
	if g == nil || !g.isLive() {
		return
	}
	g.reservedUntil = 0 // no work was done under it
	if w.firstSeq > 0 {
		e.endGrantLocked(g, errs.ErrReleased)
		e.restoreHandleLocked(now, w, nil)
	}
	e.releaseGrantLocked(now, g)
	e.wakeSenderLocked()
}
