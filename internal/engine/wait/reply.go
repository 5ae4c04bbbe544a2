package wait

import (
	"errors"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/engine/numbered"
	"github.com/holdfast-go/holdfast/internal/engine/sched"
)

// verdict is what a queue has learned from an ask.
type verdict struct {
	at          time.Time
	lastSeq     uint64 // of the newest waiter that it applies to
	grantedCost int
	err         error // why there is no reply; always temporary

	// The rest is set if a request was refused.
	refused int64             // the smallest size that was refused
	busy    Outcome           // for that size
	bySize  map[int64]Outcome // for each size that was refused
	class   Class             // of the first request that was refused
	sentAt  time.Time
	ttl     time.Duration // the shortest Outcome.TTL, or negative
}

func (v *verdict) isBlocked() bool { return v.refused > 0 }

// refuse records that an attempt was busy.
func (v *verdict) refuse(at *Attempt) {
	size := at.Wanted
	ttl := at.result.Busy.TTL
	if !v.isBlocked() {
		v.bySize = make(map[int64]Outcome)
		v.class = at.Class
		v.sentAt = at.sentAt
		v.ttl = ttl
	}
	if !v.isBlocked() || size <= v.refused {
		v.refused = size
		v.busy = at.result.Busy
	}
	if v.ttl < 0 || (ttl >= 0 && ttl < v.ttl) {
		v.ttl = ttl
	}
	reported := at.result.Busy
	if at.result.Enough > 0 {
		reported.TTL = at.result.Enough
	}
	v.bySize[size] = reported
}

// busyError returns the error of a waiter that is refused.
func (v *verdict) busyError(w *waiter) error {
	out, ok := v.bySize[w.Wanted]
	if !ok {
		out = v.bySize[v.refused]
	}
	return out.busyError(w.Name, w.Wanted)
}

// OnReplies interprets the replies. The last result to arrive finishes the ask.
func (a *ask) OnReplies(replies []numbered.Reply) {
	q := a.queue
	defer q.loop.Drain.EndRequest()
	n := len(a.attempts)
	if n == 0 {
		q.skip()
	}
	if len(replies) > n && replies[n].Err == nil {
		a.status, a.hasStatus = q.loop.followUp(q.sender, q.name, replies[n]), true
	}
	for i, at := range a.attempts {
		at.sentAt = replies[i].SentAt
		at.result = at.decode(replies[i])
		switch unusable := at.result.Unusable; {
		case unusable == 0:
			a.onResult()
		case at.unreplicated > 0: // Redis is reachable, so undo before callers return
			at.undo(0, unusable, a.onResult)
		default:
			at.undo(0, unusable, func() {})
			a.onResult()
		}
	}
}

// onResult counts the result of an attempt. After the last one it undoes the grants that nobody can use.
func (a *ask) onResult() {
	for _, undo := range a.record() {
		undo()
	}
}

// skip finishes an ask that contained nothing.
func (q *queue) skip() {
	q.loop.mu.Lock()
	defer q.loop.mu.Unlock()
	q.state = idle
	q.advanceLocked()
}

// record is onResult under the mutex. It ends the waits that are decided, and returns the undos.
func (a *ask) record() (undos []func()) {
	q := a.queue
	q.loop.mu.Lock()
	defer q.loop.mu.Unlock()
	a.undecoded--
	if a.undecoded > 0 {
		return nil
	}
	now := time.Now()
	if a.hasStatus {
		q.contender.OnReply(a.status)
	}
	for _, at := range a.attempts {
		if at.result.Granted > 0 && a.clients.Mode == sched.Wait {
			q.sliceEnd = now.Add(sched.Slice(q.sender.RoundTrip()))
		}
		if used := q.distributeLocked(at, now); used < at.result.Granted {
			undos = append(undos, func() { at.undo(used, at.result.Granted, func() {}) })
		}
	}
	if !task.IsClosed(q.loop.Drain.Closed) { // else the others end with ErrClosed
		if v, decided := a.judgeLocked(now); decided {
			q.last = v
			q.applyVerdictLocked(now, a.status)
			q.watchUnsetLocked()
		} else {
			q.due = true
		}
	}
	q.state = idle
	q.advanceLocked()
	return undos
}

// distributeLocked gives the grants of an attempt to waiters, and returns how many it could.
func (q *queue) distributeLocked(at *Attempt, now time.Time) (used int) {
	idsEach := len(at.IDs) / len(at.waiters)
	for ; used < at.result.Granted; used++ {
		w := q.recipientLocked(at.Class, now)
		if w == nil {
			break
		}
		w.grant = Grant{IDs: at.IDs[used*idsEach : (used+1)*idsEach], Detail: at.Detail, Index: used, SentAt: at.sentAt, ServerTime: at.serverTime}
		q.endLocked(w, nil)
	}
	return used
}

// accepts reports whether w can use a grant of class c. A caller whose context has ended may still be in the line,
// because its goroutine has yet to run.
func (w *waiter) accepts(c Class) bool { return w.Class == c && !task.IsClosed(w.ctxDone) }

// recipientLocked returns the waiter that gets the next grant of a class, or nil.
func (q *queue) recipientLocked(c Class, now time.Time) *waiter {
	for w := range q.line.InTime(now, q.needLocked(), c.Wanted) {
		if w.seq > q.askedSeq {
			break
		} else if w.accepts(c) {
			return w
		}
	}
	for w := range q.line.PassedOver(c.Wanted) {
		if w.seq <= q.askedSeq && w.accepts(c) {
			return w
		}
	}
	return nil
}

// judgeLocked returns the verdict of the ask, and ends the waits of attempts that failed for good. decided is false if
// the ask must be repeated.
func (a *ask) judgeLocked(now time.Time) (v verdict, decided bool) {
	q := a.queue
	v = verdict{at: now, lastSeq: q.askedSeq}
	for _, at := range a.attempts {
		v.grantedCost += at.result.Granted * at.waiters[0].cost()
		switch result := at.result; {
		case result.Granted == len(at.waiters):
		case script.Temporary(result.Err) && (!at.waiters[0].IsCharge || !errors.Is(result.Err, errs.ErrNotReplicated)):
			v.err = result.Err
		case result.Err != nil:
			for _, w := range at.waiters {
				if w.IsInLine() {
					q.endLocked(w, result.Err)
				}
			}
		case q.order == Strict && v.isBlocked(): // the script didn't consider it
		case result.Retry:
			return v, false
		default:
			v.refuse(at)
		}
	}
	return v, true
}

// applyVerdictLocked ends the waits that have run out of time, and schedules the next ask.
func (q *queue) applyVerdictLocked(now time.Time, status sched.Status) {
	if q.last.err == nil {
		q.backoff = 0
	}
	if q.last.err == nil && !q.last.isBlocked() {
		return
	}
	for item := q.timedOut.Front(); item != nil; {
		w := item.Value.(*waiter)
		item = item.Next()
		switch {
		case w.seq > q.last.lastSeq:
		case w.isSingleAttempt() && errors.Is(q.last.err, script.ErrPaused): // it outlasts the pause
		case q.last.err != nil:
			q.endLocked(w, q.last.err)
		case q.refusesLocked(w):
			q.endLocked(w, q.last.busyError(w))
		}
	}
	if q.order == Strict && q.last.isBlocked() && !q.last.busy.LeftToOthers {
		q.failEarlyLocked(now)
		q.failLateChargesLocked(now)
	}
	switch {
	case q.line.Len() == 0:
	case errors.Is(q.last.err, script.ErrPaused): // the command has given way
		q.wakeAtLocked(now.Add(script.MaxBackoff / 2))
	case q.last.err != nil:
		q.backoff = backoff.After(q.backoff)
		q.wakeAtLocked(now.Add(q.backoff))
	case q.line.Len() == q.timedOut.Len(): // they have made another ask due
	default: // it is timed from when this ask was sent, so that it reaches Redis on time, whatever the distance
		q.wakeAtLocked(q.last.sentAt.Add(q.contender.Await(now, q.name, status, q.last.ttl, q.wake)))
	}
}

// refusesLocked reports whether the last refusal also applies to a waiter.
func (q *queue) refusesLocked(w *waiter) bool {
	return q.last.isBlocked() && (q.order == Strict || w.Wanted >= q.last.refused || w.IsPassedOver())
}

// failEarlyLocked ends the first waits as long as they would time out before there are enough permits.
func (q *queue) failEarlyLocked(now time.Time) {
	for w := q.line.Any(); w != nil; w = q.line.Any() {
		if w.Blocking || w.seq > q.last.lastSeq || w.Wanted < q.last.refused || w.waitEnd.Sub(now) >= q.last.busy.TTL {
			return
		}
		q.endLocked(w, q.last.busyError(w))
	}
}

// OnStuck ends all waits of the queue, because the command in flight may never get a reply.
func (a *ask) OnStuck(err error) {
	q := a.queue
	q.loop.mu.Lock()
	defer q.loop.mu.Unlock()
	for w := q.line.Any(); w != nil; w = q.line.Any() {
		q.endLocked(w, errs.Failed("waiting for", w.Name, err, false))
	}
}
