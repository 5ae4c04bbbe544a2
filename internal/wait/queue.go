package wait

import (
	"container/list"
	"slices"
	"time"

	"github.com/holdfast-go/holdfast/internal/numbered"
	"github.com/holdfast-go/holdfast/internal/sched"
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
	channel      string
	sender       Sender

	waiting        line
	passed         line      // waiters whose deadline is near
	timedOut       list.List // of *entry in either line that end at the next refusal
	singleAttempts int       // how many of those never waited
	lastSeq        uint64    // of the newest waiter
	holdTime       sched.HoldTime

	state       askState
	due         bool // something happened that the last ask may not have seen
	submittedAt time.Time
	askedSeq    uint64 // lastSeq when the last ask was built
	turns       turns

	last    verdict
	backoff time.Duration // after an ask that failed
	timer   *time.Timer   // for the next ask; nil until it is needed
	unwatch chan struct{} // closing it ends the subscription; nil until there is one
}

// queueLocked returns the queue for a request, and creates it if necessary.
func (l *Loop) queueLocked(r *Request) *queue {
	for _, q := range l.queues[r.Key] {
		if q.variant == r.Variant {
			return q
		}
	}
	q := &queue{loop: l, key: r.Key, variant: r.Variant, order: r.Order, channel: r.Channel, sender: r.Sender}
	q.turns = newTurns(time.Now(), r.Sender.RoundTrip())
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

// Releasing makes the queues of a key ask in the command that releases permits, which saves a round trip. It is
// for numbered.Operation.OnSend.
func (l *Loop) Releasing(key string) {
	l.forQueues(key, func(q *queue) {
		if q.last.isBlocked() {
			q.turns.releasing(time.Now(), q.sender.RoundTrip())
			q.wakeLocked()
		}
	})
}

// ObserveHold tells the queues of a key how long a permit was held.
func (l *Loop) ObserveHold(key string, d time.Duration) {
	l.forQueues(key, func(q *queue) { q.holdTime.Observe(d) })
}

func (q *queue) length() int { return q.waiting.length + q.passed.length }

func (q *queue) wake() {
	q.loop.mu.Lock()
	defer q.loop.mu.Unlock()
	q.wakeLocked()
}

func (q *queue) wakeLocked() {
	q.due = true
	q.advanceLocked()
}

// advanceLocked subscribes and asks if that is due. It must follow every change of the queue.
func (q *queue) advanceLocked() {
	if q.length() == 0 {
		return
	}
	if q.unwatch == nil && q.channel != "" && q.last.isBlocked() && q.length() > q.timedOut.Len() {
		q.unwatch = make(chan struct{})
		q.sender.Go(q.watch)
	}
	if q.state == idle && (q.due || q.last.err == nil && q.mayFitLocked()) {
		a := &ask{queue: q}
		q.state, q.submittedAt = submitted, time.Now()
		// Submit fails only after Loop.Closed has ended all waits.
		q.sender.Submit(numbered.Batch{Build: a.build, OnReplies: a.decode, OnStuck: q.failAll})
	}
}

// mayFitLocked reports whether there is a waiter that can be served although the last ask was refused, or that no
// refusal applies to.
func (q *queue) mayFitLocked() bool {
	switch {
	case !q.last.isBlocked():
		return true
	case q.order == Strict:
		return q.firstLocked().Wanted < q.last.refused
	}
	return min(q.waiting.smallestSize(), q.passed.smallestSize()) < q.last.refused
}

// firstLocked returns the waiter that is next in order, or nil.
func (q *queue) firstLocked() *entry {
	if q.waiting.length > 0 {
		return q.waiting.find(0, anySize)
	}
	return q.passed.find(0, anySize)
}

// watch wakes the queue on each message, until it is empty.
func (q *queue) watch() {
	sub := q.loop.Subscribe(q.channel)
	defer sub.Close()
	for ready := sub.Ready(); ; q.wake() {
		select {
		case <-ready: // an ask that precedes the confirmation can miss a release, so it is repeated
			ready = nil
		case <-sub.Wake():
		case <-q.unwatch:
			return
		}
	}
}

// wakeAfterLocked schedules the next ask.
func (q *queue) wakeAfterLocked(d time.Duration) {
	if q.timer == nil {
		q.timer = time.AfterFunc(d, q.wake)
	} else {
		q.timer.Reset(d)
	}
}

// awaitFinalReplyLocked makes a waiter end at the next refusal of an ask that was built after it joined.
func (q *queue) awaitFinalReplyLocked(e *entry) {
	e.timedOut = q.timedOut.PushBack(e)
	q.due = q.due || q.state != inFlight || e.seq > q.askedSeq
}

// endLocked ends a wait with err, or with e.grant if err is nil. The last one removes the queue. An ask in flight
// then finds no waiters, and undoes its grants.
func (q *queue) endLocked(e *entry, err error) {
	e.line.remove(e)
	if e.timedOut != nil {
		q.timedOut.Remove(e.timedOut)
	}
	if e.isSingleAttempt() {
		q.singleAttempts--
	}
	e.err = err
	close(e.done)
	if q.length() > 0 {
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
	if q.unwatch != nil {
		close(q.unwatch)
	}
	q.withdrawClaimLocked()
}
