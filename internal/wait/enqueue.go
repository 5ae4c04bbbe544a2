package wait

import (
	"container/list"
	"context"
	"time"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/sched"
)

// recentRefusal is how long a refusal spares a waiter that times out its final attempt. It limits the commands
// that a stream of timeouts causes.
const recentRefusal = 20 * time.Millisecond

// entry is a request in a queue. Loop.mu guards the fields that change.
type entry struct {
	Request
	queue    *queue
	seq      uint64 // order of arrival in the queue
	deadline sched.Deadline
	waitEnd  time.Time // zero if it is blocking

	line     *line // nil once it has ended
	slot     int
	inClass  *list.Element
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
	e := &entry{Request: r, deadline: sched.DeadlineOf(ctx, start), done: make(chan struct{})}
	if !r.Blocking {
		e.waitEnd = start.Add(max(r.Wait, 0))
	}
	l.join(e)
	switch {
	case r.Blocking:
		l.block(ctx, e, nil)
	case r.isSingleAttempt():
		l.block(ctx, e, time.After(l.CommandTimeout))
	case !l.block(ctx, e, time.After(r.Wait)):
		replyBy := l.timeOut(e)
		l.block(ctx, e, time.After(max(time.Until(replyBy), MinFirstAttempt-time.Since(start))))
	}
	select {
	case <-e.done:
	default:
		l.leave(e, l.CheckCanceled(ctx, r.Name))
	}
	return e.grant, e.err
}

// block returns false if timeout fires before the wait ends.
func (l *Loop) block(ctx context.Context, e *entry, timeout <-chan time.Time) bool {
	select {
	case <-e.done:
	case <-ctx.Done():
	case <-l.Closed:
	case <-timeout:
		return false
	}
	return true
}

// join appends a waiter to its queue.
func (l *Loop) join(e *entry) {
	l.mu.Lock()
	defer l.mu.Unlock()
	q := l.queueLocked(&e.Request)
	q.lastSeq++
	e.queue, e.seq = q, q.lastSeq
	q.waiting.push(e)
	if e.isSingleAttempt() {
		q.singleAttempts++
		q.awaitFinalReplyLocked(e)
	}
	q.advanceLocked()
}

// timeOut handles the end of a waiter's Wait. An earlier refusal is checked again: a release may have gone unseen, or
// Redis may have failed since. It returns when that reply is overdue.
func (l *Loop) timeOut(e *entry) (replyBy time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	q := e.queue
	if e.line == nil {
		return time.Time{}
	}
	answered := e.seq <= q.last.lastSeq
	upToDate := q.state == idle && time.Since(q.last.at) < recentRefusal
	switch {
	case answered && q.last.err != nil:
		q.endLocked(e, q.last.err)
	case answered && upToDate && q.refusesLocked(e):
		q.endLocked(e, q.last.busyError(e))
	default:
		q.awaitFinalReplyLocked(e)
	}
	q.advanceLocked()
	return q.submittedAt.Add(l.LaterAttemptTime())
}

// leave ends a wait, unless it has ended. cancelErr is nil if the final reply is overdue.
func (l *Loop) leave(e *entry, cancelErr error) {
	lastErr := e.Sender.LastError()
	l.mu.Lock()
	defer l.mu.Unlock()
	q := e.queue
	if e.line == nil {
		return
	}
	switch {
	case cancelErr == nil && lastErr != nil:
		q.endLocked(e, errs.Failed("waiting for", e.Name, lastErr, false))
	case cancelErr == nil:
		q.endLocked(e, noReplyError(e.Name))
	case lastErr != nil:
		q.endLocked(e, errs.WithLastError(cancelErr, lastErr))
	case q.last.isBlocked():
		q.endLocked(e, errs.WithLastError(cancelErr, q.last.busyError(e)))
	default:
		q.endLocked(e, errs.WithLastError(cancelErr, q.last.err))
	}
	q.advanceLocked()
}
