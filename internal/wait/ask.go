package wait

import (
	"time"

	"github.com/holdfast-go/holdfast/internal/numbered"
	"github.com/holdfast-go/holdfast/internal/sched"
	"github.com/holdfast-go/holdfast/internal/task"
)

// blockedCost is the least Request.Cost that a blocked queue asks for. It asks for twice what it was last granted
// if that is more, and for MaxCost once nothing is refused.
const blockedCost = 16

// ask is the requests of a queue in one command.
type ask struct {
	queue     *queue
	runs      []*run
	clients   sched.Request
	status    *sched.Status // nil unless the queue of clients has replied
	undecoded int           // runs without a result; guarded by Loop.mu
}

// run is consecutive requests of one class.
type run struct {
	waiters []*waiter // those it was built for; its grants may go to others
	attempt Attempt
	sentAt  time.Time
	result  Result
}

// build chooses the requests, and returns at most limit operations: one for each run, and one for the queue of clients.
func (a *ask) build(limit int) []numbered.Operation {
	a.choose(limit - 1)
	ops := make([]numbered.Operation, len(a.runs), len(a.runs)+1)
	for i, r := range a.runs {
		r.attempt = r.waiters[0].NewAttempt(len(r.waiters), i > 0 && a.queue.order == Strict)
		ops[i] = r.attempt.Operation
	}
	if a.clients.Mode == "" {
		return ops
	}
	return withClients(ops, &a.clients)
}

// choose sets the runs, and how they use the queue of clients.
func (a *ask) choose(limit int) {
	q := a.queue
	q.loop.mu.Lock()
	defer q.loop.mu.Unlock()
	q.state = inFlight
	if q.yields || task.IsClosed(q.loop.Closed) {
		q.yields = false
		return
	}
	q.due, q.askedSeq = false, q.lastSeq
	waitingLimit := limit
	if q.order == FirstFit && q.passed.smallestSize() < q.waiting.smallestSize() {
		waitingLimit = (limit + 1) / 2
	}
	if complete := a.addLineLocked(&q.waiting, anySize, waitingLimit); complete {
		a.addLineLocked(&q.passed, anySize, limit)
	} else if q.order == FirstFit { // smaller requests can use permits that the first line can't
		a.addLineLocked(&q.passed, q.waiting.smallestSize()-1, limit)
	}
	if a.undecoded = len(a.runs); len(a.runs) > 0 {
		a.clients = q.clientsRequestLocked(time.Now())
	}
}

// addLineLocked adds the first waiters of a line that want at most size permits, and reports whether that was all
// of them. If they may be too large, it also adds the next ones that are not.
func (a *ask) addLineLocked(l *line, size int64, limit int) (complete bool) {
	q := a.queue
	if q.order == Strict || !q.last.isBlocked() {
		return a.addLocked(l, 0, size, limit) == nil
	}
	next := a.addLocked(l, 0, size, (len(a.runs)+limit)/2)
	if next != nil {
		a.addLocked(l, next.slot, min(max(q.last.busy.Free, l.smallestSize()), size), limit)
	}
	return next == nil
}

// addLocked adds the waiters from a slot on that want at most size permits, until their cost is reached or the ask
// has limit runs. It returns the first of them that it left out, or nil.
func (a *ask) addLocked(l *line, slot int, size int64, limit int) *waiter {
	q, now := a.queue, time.Now()
	budget := MaxCost
	if q.last.isBlocked() {
		budget = min(max(2*q.last.grantedCost, blockedCost), MaxCost)
	}
	var r *run
	for w := l.find(slot, size); w != nil; w = l.find(slot, size) {
		slot = w.slot + 1
		if q.passOverLocked(w, now) {
			continue
		}
		extends := r != nil && r.waiters[0].Class == w.Class
		if budget <= 0 || !extends && len(a.runs) >= limit {
			return w
		}
		if !extends {
			r = &run{}
			a.runs = append(a.runs, r)
		}
		r.waiters = append(r.waiters, w)
		budget -= w.cost()
	}
	return nil
}

func (w *waiter) cost() int { return max(w.Cost, 1) }

// needLocked returns how much time a waiter must have left for a grant to be of use to it. A plain semaphore and a
// limiter see no holds. Too long a guess wastes no permits, because they go to another waiter or to the second line.
func (q *queue) needLocked() time.Duration { return q.holdTime.Need(q.sender.RoundTrip()) }

// passOverLocked moves a waiter to the second line if its deadline is near, and reports whether it did.
func (q *queue) passOverLocked(w *waiter, now time.Time) bool {
	if w.line != &q.waiting || !w.deadline.IsNear(now, q.needLocked()) {
		return false
	}
	q.waiting.remove(w)
	q.passed.push(w)
	return true
}
