package wait

import (
	"container/list"
	"slices"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/conn/throttle"
	"github.com/holdfast-go/holdfast/internal/engine/numbered"
	"github.com/holdfast-go/holdfast/internal/engine/sched"
)

// askState is how far a queue's current ask has come.
type askState int

const (
	idle      askState = iota // there is none
	submitted                 // its command isn't built yet
	inFlight
)

// queue is the waiters of one client that have the same Key and Variant. It exists as long as it has waiters.
// Loop.mu guards it.
type queue struct {
	loop         *Loop
	key, variant string
	order        Order
	name         sched.Name // of the queue of clients; zero if it uses none
	sender       Sender

	line           sched.Line[*waiter]
	timedOut       list.List     // of *waiter that end at the next refusal
	singleAttempts int           // how many of those never waited
	lastSeq        uint64        // of the newest waiter
	demand         int64         // the permits that all waiters want
	work           throttle.Work // of all waiters
	holdTime       sched.HoldTime

	state       askState
	due         bool // something happened that the last ask may not have seen
	submittedAt time.Time
	askedSeq    uint64 // lastSeq when the last ask was built

	contender sched.Contender
	sliceEnd  time.Time // until then an ask keeps the permits that its command releases
	yields    bool      // the command that is being built gets no ask; see Loop.Releasing

	last    verdict
	backoff time.Duration // after an ask that failed
	timer   *time.Timer   // for the next ask; nil until it is needed
	timerAt time.Time

	unsetTimer *time.Timer // see watchUnsetLocked; nil unless it is running
	unsetSeq   uint64      // of the newest waiter that it has reported
}

// findQueueLocked returns a queue, or nil.
func (l *Loop) findQueueLocked(key, variant string) *queue {
	for _, q := range l.queues[key] {
		if q.variant == variant {
			return q
		}
	}
	return nil
}

// queueLocked returns the queue for a request, and creates it if necessary.
func (l *Loop) queueLocked(r *Request) *queue {
	if q := l.findQueueLocked(r.Key, r.Variant); q != nil {
		return q
	}
	q := &queue{loop: l, key: r.Key, variant: r.Variant, order: r.Order, name: r.Clients, sender: r.Sender}
	q.contender = l.Scheduler.NewContender()
	if r.Key != "" {
		if l.queues == nil {
			l.queues = make(map[string][]*queue)
		}
		l.queues[r.Key] = append(l.queues[r.Key], q)
	}
	return q
}

// forQueues calls f for each queue of a key, with the mutex held.
func (l *Loop) forQueues(key string, f func(*queue)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, q := range l.queues[key] {
		f(q)
	}
}

// WakeAll makes the queues of a key ask. It is for permits that became free without a notification.
func (l *Loop) WakeAll(key string) { l.forQueues(key, (*queue).wakeLocked) }

// LastError returns why the latest ask of a queue has failed, or nil.
func (l *Loop) LastError(key, variant string) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if q := l.findQueueLocked(key, variant); q != nil {
		return q.last.err
	}
	return nil
}

// ObserveHold tells the queues of a key how long a permit was held.
func (l *Loop) ObserveHold(key string, d time.Duration) {
	l.forQueues(key, func(q *queue) { q.holdTime.Observe(d) })
}

func (q *queue) wake() {
	q.loop.mu.Lock()
	defer q.loop.mu.Unlock()
	q.wakeLocked()
}

func (q *queue) wakeLocked() {
	q.due = true
	q.advanceLocked()
}

// advanceLocked asks if that is due, or leaves the queue of clients if nobody waits. It must follow every change of
// the queue.
func (q *queue) advanceLocked() {
	if q.state == submitted {
		q.sender.WorkChanged()
	}
	if q.line.Len() == 0 {
		if q.state == idle && q.contender.IsQueued() {
			q.leaveLocked()
		}
		return
	}
	if at := q.contender.RefreshAt(); q.state == idle && q.last.err == nil && !at.IsZero() && at.Before(q.timerAt) {
		q.wakeAtLocked(at)
	}
	if q.state != idle || task.IsClosed(q.loop.Drain.Closed) {
		return
	}
	if q.due || (q.last.err == nil && q.mayFitLocked()) {
		q.state = submitted
		q.submittedAt = time.Now()
		q.loop.submit(q.sender, &ask{queue: q})
	}
}

// submit submits a batch, and makes Shutdown wait for it. Its OnReplies must call Drain.EndRequest.
func (l *Loop) submit(sender Sender, b numbered.Batch) {
	l.Drain.BeginRequest()
	if !sender.Submit(b) { // drain.State.Closed has ended all waits
		l.Drain.EndRequest()
	}
}

// mayFitLocked reports whether there is a waiter that can be served although the last ask was refused, or that no
// refusal applies to.
func (q *queue) mayFitLocked() bool {
	switch {
	case !q.last.isBlocked():
		return true
	case q.order == Strict: // the size of a charge doesn't say which limit it needs
		first := q.line.Any()
		isAnotherCharge := first.IsCharge && first.Class != q.last.class
		return first.Wanted < q.last.refused || isAnotherCharge
	}
	waiting, passedOver := q.line.Smallest()
	return min(waiting, passedOver) < q.last.refused
}

// wakeAtLocked schedules the next ask.
func (q *queue) wakeAtLocked(at time.Time) {
	q.timerAt = at
	if q.timer == nil {
		q.timer = time.AfterFunc(time.Until(at), q.wake)
	} else {
		q.timer.Reset(time.Until(at))
	}
}

// awaitFinalReplyLocked makes a waiter end at the next refusal of an ask that was built after it joined.
func (q *queue) awaitFinalReplyLocked(w *waiter) {
	w.timedOut = q.timedOut.PushBack(w)
	q.due = q.due || q.state != inFlight || w.seq > q.askedSeq
}

// endLocked ends a wait with err, or with w.grant if err is nil. The last one removes the queue. An ask in flight
// then finds no waiters, and undoes its grants.
func (q *queue) endLocked(w *waiter, err error) {
	q.line.Leave(w)
	q.demand -= min(w.Wanted, maxDemand)
	if w.timedOut != nil {
		q.timedOut.Remove(w.timedOut)
	}
	if w.isSingleAttempt() {
		q.singleAttempts--
	}
	w.err = err
	close(w.done)
	if q.line.Len() > 0 {
		return
	}
	if others := slices.DeleteFunc(q.loop.queues[q.key], func(o *queue) bool { return o == q }); len(others) > 0 {
		q.loop.queues[q.key] = others
	} else {
		delete(q.loop.queues, q.key)
	}
	if q.timer != nil {
		q.timer.Stop()
	}
	if q.unsetTimer != nil {
		q.unsetTimer.Stop()
	}
	q.contender.Close()
}
