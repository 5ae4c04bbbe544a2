package lock

import (
	"errors"
	"fmt"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/engine/sched"
	"github.com/holdfast-go/holdfast/internal/engine/wait"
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
	waiterWaiting    waiterState = iota // in its line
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
	sched.Caller

	req    request
	line   *line
	ticket *ticket // nil unless it waits for a fair lock

	state        waiterState
	mode         waitMode
	isWarnedOf   bool   // see warnSelfDeadlockLocked
	firstAttempt uint64 // number of the first attempt whose reply applies to it
	staleReplies int    // successful replies that arrived too late to use
	firstSeq     uint64 // sequence number of its first attempt to resume; 0 before that
	reportID     uint64 // 0 until a snapshot has seen it
	blocker      string // the first holder ID that kept it waiting, if known

	grant *grant
	err   error
	done  chan struct{}
}

func (w *waiter) String() string { return fmt.Sprintf("%v:%v:%v", w.req.kind.Mode, w.mode, w.state) }

// failsIfBusy reports whether the next busy reply ends the call.
func (w *waiter) failsIfBusy() bool { return w.mode != waitBlocking }

func (w *waiter) isListed() bool { return w.state == waiterWaiting }

// hasReply reports whether an attempt that applies to w has got a reply.
func (w *waiter) hasReply() bool { return w.line.lastReplied >= w.firstAttempt }

// hasBeenBusy reports whether busy arrived while w waited.
func (w *waiter) hasBeenBusy(busy *busyReply) bool { return !busy.at.Before(w.req.start) }

// enqueueLocked appends a new waiter to its line.
func (e *entry) enqueueLocked(now time.Time, req *request) *waiter {
	e.ensureActiveLocked()
	e.active.retry.onNewWaiter()
	w := e.newWaiterLocked()
	l := e.ensureLineLocked(req.line())
	// Without a subscription, a release since the last busy reply may have been missed, so try at once.
	if l.isEmpty() && !l.listener.IsConfirmed() {
		l.attemptNow()
	}
	if l.isEmpty() {
		l.work = req.work
	} else {
		l.work.Add(req.work)
	}
	*w = waiter{Deadline: req.deadline, req: *req, line: l, mode: waitTryOnce, firstAttempt: e.active.attempts + 1, done: make(chan struct{})}
	if req.blocks {
		w.mode = waitBlocking
		w.blocker = e.blockerForLocked(req)
	}
	e.listWaiterLocked(w)
	if e.grants.len()+e.waiterCountLocked() > 1 {
		if req.maxWait <= 0 || req.maxWait > deadlockWarnAfter { // a shorter wait has the hint in its error
			e.active.waiters.toWarn.push(w)
		}
		e.setTimerLocked(now, req.start.Add(min(deadlockWarnAfter, e.svc.Waits.Poll)))
	}
	return w
}

// moveWaiterLocked changes the state of a waiter. If it was in its line, it leaves it and gives up its ticket.
func (e *entry) moveWaiterLocked(w *waiter, to waiterState) {
	wasWaiting := w.state == waiterWaiting
	w.state = to
	if wasWaiting {
		if busy := &e.active.contention.lastBusy; w.blocker == "" && w.hasBeenBusy(busy) {
			w.blocker = busy.holderID
		}
		e.active.waiters.unlist(w)
		e.active.tickets.leave(w.ticket)
	}
}

// requeueLocked puts a waiter whose pending grant was lost back into its line: at the front, unless it needs a
// new ticket.
func (e *entry) requeueLocked(w *waiter) {
	// A roster drops its members lazily, so it may still have w. Listing w again would then put it there twice.
	w.line.tries.remove(func(other *waiter) bool { return other == w })
	e.listWaiterLocked(w)
	if w.line.id != lineFair {
		w.line.JoinFront(w)
	}
	w.line.attemptNow()
}

// finishWaiterLocked gives a waiter its result, unless its caller has returned.
func (e *entry) finishWaiterLocked(w *waiter, g *grant, err error) {
	if w.state == waiterCanceled {
		return
	}
	e.moveWaiterLocked(w, waiterDone)
	w.grant = g
	w.err = e.markNewDenialLocked(err)
	close(w.done)
}

// failWaiterLocked fails w with err if it is still in its line.
func (e *entry) failWaiterLocked(w *waiter, err error) {
	if w.state == waiterWaiting {
		e.finishWaiterLocked(w, nil, err)
	}
}

// failWaitersLocked fails all waiters with the error of a command.
func (e *entry) failWaitersLocked(cause error) {
	if e.active == nil {
		return
	}
	for _, w := range e.active.waiters.list() {
		e.failWaiterLocked(w, e.wrapError("lock", cause))
	}
}

// beginFinalTryLocked is called when a wait times out. It returns how much longer the caller waits for one last
// attempt, or 0 if there is none. An earlier busy reply isn't enough: a release may have gone unnoticed, or
// Redis may have failed since.
func (e *entry) beginFinalTryLocked(now time.Time, w *waiter) time.Duration {
	if w.failsIfBusy() || e.blockedLocallyLocked(w) {
		return 0
	}
	w.mode = waitFinalTry
	w.line.tries.push(w)
	e.wakeSenderLocked()
	waited := now.Sub(w.req.start)
	if !w.hasReply() && waited < wait.MinFirstAttempt {
		return max(wait.MinFirstAttempt-waited, wait.MinLaterAttempt)
	}
	if e.active.retry.lastErr != nil {
		return 0
	}
	w.firstAttempt = e.active.attempts + 1
	awaitsReply := w.line.lastSent > w.line.lastReplied
	if awaitsReply && errors.Is(e.svc.Runner.Server(e.id.key).Err(), script.ErrStalled) {
		return 0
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
	e.warnLeavingWaiterLocked(now, w, cancelErr)
	hadOp := w.state != waiterWaiting && e.withdrawFromOpsLocked(now, w)
	e.moveWaiterLocked(w, waiterCanceled)
	if w.firstSeq > 0 {
		e.restoreHandleLocked(now, w, nil)
	}
	if hadOp || w.ticket != nil || w.line.blocking == 0 { // otherwise the sender would decide the same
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
