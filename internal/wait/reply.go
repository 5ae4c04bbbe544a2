package wait

import (
	"time"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/numbered"
	"github.com/holdfast-go/holdfast/internal/sched"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/internal/task"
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
	sentAt  time.Time
	ttl     time.Duration // the shortest Outcome.TTL, or negative
}

func (v *verdict) isBlocked() bool { return v.refused > 0 }

// refuse records that a run was busy.
func (v *verdict) refuse(r *run) {
	size, ttl := r.waiters[0].Wanted, r.result.Busy.TTL
	if !v.isBlocked() {
		v.bySize, v.sentAt, v.ttl = make(map[int64]Outcome), r.sentAt, ttl
	}
	if !v.isBlocked() || size <= v.refused {
		v.refused, v.busy = size, r.result.Busy
	}
	if v.ttl < 0 || ttl >= 0 && ttl < v.ttl {
		v.ttl = ttl
	}
	reported := r.result.Busy
	if r.result.Enough > 0 {
		reported.TTL = r.result.Enough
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

// decode interprets the replies. The last result to arrive finishes the ask.
func (a *ask) decode(replies []numbered.Reply) {
	if len(a.runs) == 0 {
		a.queue.skip()
	}
	if q := a.queue; len(replies) > len(a.runs) && replies[len(a.runs)].Err == nil {
		a.status = new(q.loop.followUp(q.sender, q.name, replies[len(a.runs)]))
	}
	for i, r := range a.runs {
		if onDetail := r.waiters[0].OnDetail; onDetail != nil && replies[i].Detail != "" {
			onDetail(replies[i].Detail)
		}
		r.attempt.Decode(replies[i], func(result Result) {
			for _, undo := range a.record(r, replies[i].SentAt, r.review(replies[i], result)) {
				undo()
			}
		})
	}
}

// review applies Request.Review to the result of a run.
func (r *run) review(reply numbered.Reply, result Result) Result {
	review := r.waiters[0].Review
	if review == nil || result.Err != nil || reply.Err != nil {
		return result
	}
	result, discard := review(reply)
	if discard {
		r.attempt.Undo(0, len(r.waiters))
	}
	return result
}

// skip finishes an ask that contained nothing.
func (q *queue) skip() {
	q.loop.mu.Lock()
	defer q.loop.mu.Unlock()
	q.state = idle
	q.advanceLocked()
}

// record stores the result of a run. After the last one it ends the waits that are decided, and returns the
// functions that undo the grants that nobody can use.
func (a *ask) record(r *run, sentAt time.Time, result Result) (undos []func()) {
	q := a.queue
	q.loop.mu.Lock()
	defer q.loop.mu.Unlock()
	r.sentAt, r.result = sentAt, result
	if a.undecoded--; a.undecoded > 0 {
		return nil
	}
	now, status := time.Now(), sched.Status{}
	if a.status != nil {
		status = *a.status
		q.ticket.OnReply(status)
	}
	for _, r := range a.runs {
		if r.result.Granted > 0 && a.clients.Mode == sched.Wait {
			q.sliceEnd = now.Add(sched.Slice(q.sender.RoundTrip()))
		}
		if used := q.distributeLocked(r, now); used < r.result.Granted {
			undos = append(undos, func() { r.attempt.Undo(used, r.result.Granted) })
		}
	}
	if !task.IsClosed(q.loop.Closed) { // else the others end with ErrClosed
		if v, decided := a.judgeLocked(now); decided {
			q.last = v
			q.applyVerdictLocked(now, status)
		} else {
			q.due = true
		}
	}
	q.state = idle
	q.advanceLocked()
	return undos
}

// distributeLocked gives the grants of a run to waiters, and returns how many it could.
func (q *queue) distributeLocked(r *run, now time.Time) (used int) {
	idsEach := len(r.attempt.IDs) / len(r.waiters)
	for ; used < r.result.Granted; used++ {
		w := q.recipientLocked(r.waiters[0].Class, now)
		if w == nil {
			break
		}
		w.grant = Grant{IDs: r.attempt.IDs[used*idsEach : (used+1)*idsEach], SentAt: r.sentAt}
		q.endLocked(w, nil)
	}
	return used
}

// recipientLocked returns the waiter that gets the next grant of a class, or nil.
func (q *queue) recipientLocked(c Class, now time.Time) *waiter {
	for w := q.waiting.firstOf(c); w != nil && w.seq <= q.askedSeq; w = q.waiting.firstOf(c) {
		if !q.passOverLocked(w, now) {
			return w
		}
	}
	return q.passed.firstOf(c)
}

// judgeLocked returns the verdict of the ask, and ends the waits of runs that failed for good. decided is false if
// the ask must be repeated.
func (a *ask) judgeLocked(now time.Time) (v verdict, decided bool) {
	q := a.queue
	v = verdict{at: now, lastSeq: q.askedSeq}
	for _, r := range a.runs {
		v.grantedCost += r.result.Granted * r.waiters[0].cost()
		switch result := r.result; {
		case result.Granted == len(r.waiters):
		case result.Err != nil && script.Temporary(result.Err):
			v.err = result.Err
		case result.Err != nil:
			for _, w := range r.waiters {
				if w.line != nil {
					q.endLocked(w, result.Err)
				}
			}
		case q.order == Strict && v.isBlocked(): // the script didn't consider it
		case result.Retry:
			return v, false
		default:
			v.refuse(r)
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
		case q.last.err != nil:
			q.endLocked(w, q.last.err)
		case q.refusesLocked(w):
			q.endLocked(w, q.last.busyError(w))
		}
	}
	if q.order == Strict && q.last.isBlocked() && !q.last.busy.LeftToOthers {
		q.failEarlyLocked(now)
	}
	switch {
	case q.length() == 0:
	case q.last.err != nil:
		q.backoff = nextBackoff(q.backoff)
		q.wakeAtLocked(now.Add(q.backoff))
	case q.length() == q.timedOut.Len(): // they have made another ask due
	default: // it is timed from when this ask was sent, so that it reaches Redis on time, whatever the distance
		q.wakeAtLocked(q.last.sentAt.Add(q.ticket.Await(now, q.name, status, q.last.ttl)))
	}
}

// refusesLocked reports whether the last refusal also applies to a waiter.
func (q *queue) refusesLocked(w *waiter) bool {
	return q.last.isBlocked() && (q.order == Strict || w.Wanted >= q.last.refused || w.line == &q.passed)
}

// failEarlyLocked ends the first waits as long as they would time out before there are enough permits.
func (q *queue) failEarlyLocked(now time.Time) {
	for w := q.firstLocked(); w != nil; w = q.firstLocked() {
		if w.Blocking || w.seq > q.last.lastSeq || w.Wanted < q.last.refused || w.waitEnd.Sub(now) >= q.last.busy.TTL {
			return
		}
		q.endLocked(w, q.last.busyError(w))
	}
}

// failAll ends all waits, because the command in flight may never get a reply.
func (q *queue) failAll(err error) {
	q.loop.mu.Lock()
	defer q.loop.mu.Unlock()
	for w := q.firstLocked(); w != nil; w = q.firstLocked() {
		q.endLocked(w, errs.Failed("waiting for", w.Name, err, false))
	}
}
