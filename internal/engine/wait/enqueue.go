package wait

import (
	"container/list"
	"context"
	"errors"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/conn/throttle"
	"github.com/holdfast-go/holdfast/internal/engine/sched"
)

// recentRefusal is how long after a refusal a waiter that times out makes no final attempt. It limits the commands
// that a stream of timeouts causes.
const recentRefusal = 20 * time.Millisecond

// waiter is a request in a queue. Loop.mu guards the fields that change.
type waiter struct {
	Request
	sched.Caller // it is in the line until it has ended

	queue   *queue
	seq     uint64    // order of arrival in the queue
	waitEnd time.Time // zero if it is blocking
	ctxDone <-chan struct{}

	askedIn  *ask          // the last one
	timedOut *list.Element // in queue.timedOut, once its Wait has passed

	done  chan struct{} // closed when grant and err are set
	grant Grant
	err   error
}

// Enqueue blocks until the request is granted, its wait times out, ctx is canceled or the client is closed.
//
// Errors:
//   - *NotAcquiredError if the wait timed out and the last attempt was busy.
//   - ErrUnavailable if the wait timed out and the last attempt got no reply.
//   - ErrClosed, or the context's error.
//   - Any other Result.Err.
func (l *Loop) Enqueue(ctx context.Context, r Request) (Grant, error) {
	if err := l.CheckCanceled(ctx, r.Name); err != nil {
		return Grant{}, err
	}
	start := time.Now()
	w := &waiter{Request: r, ctxDone: ctx.Done(), done: make(chan struct{})}
	w.Deadline = sched.DeadlineOf(ctx, start, time.Time{})
	w.Size = r.Wanted
	if !r.Blocking {
		w.waitEnd = start.Add(max(r.Wait, 0))
	}
	l.join(w, WorkOf(ctx, start, r.Wait))
	switch {
	case r.Blocking:
		l.Block(ctx, w.done, nil)
	case r.isSingleAttempt():
		l.awaitReply(ctx, w, start)
	case l.Block(ctx, w.done, time.After(r.Wait)):
		l.awaitLastAttempt(ctx, w, start, l.timeOut(w))
	}
	if !task.IsClosed(w.done) {
		l.leave(w, l.CheckCanceled(ctx, r.Name))
	}
	return w.grant, w.err
}

// awaitReply is Block for a single attempt, which ends at its command timeout.
func (l *Loop) awaitReply(ctx context.Context, w *waiter, start time.Time) {
	deadline := start.Add(l.CommandTimeout)
	for overdue := deadline; l.Block(ctx, w.done, time.After(time.Until(overdue))); {
		if overdue = w.Sender.GrantDeadline(deadline); !overdue.After(time.Now()) {
			return
		}
	}
}

// awaitLastAttempt is Block for a waiter whose Wait has passed. On a slow link replyBy allows several round trips.
// An overload lengthens those to seconds, so a command that still waits for its turn doesn't get them.
func (l *Loop) awaitLastAttempt(ctx context.Context, w *waiter, start, replyBy time.Time) {
	least := max(min(time.Until(replyBy), MinLaterAttempt), MinFirstAttempt-time.Since(start))
	if l.Block(ctx, w.done, time.After(least)) && time.Now().Before(replyBy) && !w.Sender.IsHeldBack() {
		l.Block(ctx, w.done, time.After(time.Until(replyBy)))
	}
}

// join appends a waiter to its queue.
func (l *Loop) join(w *waiter, work throttle.Work) {
	l.mu.Lock()
	defer l.mu.Unlock()
	q := l.queueLocked(&w.Request)
	q.lastSeq++
	q.work.Add(work)
	w.queue = q
	w.seq = q.lastSeq
	q.line.Join(w)
	q.demand += min(w.Wanted, maxDemand)
	if w.isSingleAttempt() {
		q.singleAttempts++
		q.awaitFinalReplyLocked(w)
	} else {
		q.contender.AddCaller(w.Deadline, q.needLocked(), w.waitEnd)
		q.checkNewChargeLocked(w, time.Now())
	}
	q.advanceLocked()
}

// timeOut handles the end of a waiter's Wait. An earlier refusal is checked again: a release may have gone unseen, or
// Redis may have failed since. It returns when that reply is overdue.
func (l *Loop) timeOut(w *waiter) (replyBy time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	q := w.queue
	if !w.IsInLine() {
		return time.Time{}
	}
	answered := w.seq <= q.last.lastSeq
	upToDate := q.state == idle && time.Since(q.last.at) < recentRefusal
	switch {
	case answered && q.last.err != nil:
		q.endLocked(w, q.last.err)
	case answered && upToDate && q.refusesLocked(w):
		q.endLocked(w, q.last.busyError(w))
	default:
		q.awaitFinalReplyLocked(w)
	}
	q.advanceLocked()
	return q.submittedAt.Add(l.LaterAttemptTime())
}

// leave ends a wait, unless it has ended. cancelErr is nil if the final reply is overdue.
func (l *Loop) leave(w *waiter, cancelErr error) {
	lastErr := w.Sender.LastError()
	if lastErr == nil {
		if err := w.Sender.ServerError(); cancelErr != nil || errors.Is(err, script.ErrPaused) {
			lastErr = err
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	q := w.queue
	if !w.IsInLine() {
		return
	}
	switch {
	case cancelErr == nil && lastErr != nil:
		q.endLocked(w, errs.Failed("waiting for", w.Name, lastErr, false))
	case cancelErr == nil:
		q.endLocked(w, noReplyError(w.Name))
	case lastErr != nil:
		q.endLocked(w, errs.WithLastError(cancelErr, lastErr))
	case q.isTooLateLocked(w, time.Now()):
		q.endLocked(w, q.last.tooLateError(w, time.Now()))
	case q.last.isBlocked():
		q.endLocked(w, errs.WithLastError(cancelErr, q.last.busyError(w)))
	default:
		q.endLocked(w, errs.WithLastError(cancelErr, q.last.err))
	}
	q.advanceLocked()
}
