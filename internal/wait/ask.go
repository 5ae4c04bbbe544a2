package wait

import (
	"time"

	"github.com/holdfast-go/holdfast/internal/numbered"
	"github.com/holdfast-go/holdfast/internal/task"
)

// blockedCost is the least Request.Cost that a blocked queue asks for. It asks for twice what it was last granted
// if that is more, and for MaxCost once nothing is refused.
const blockedCost = 16

// ask is the requests of a queue in one command.
type ask struct {
	queue     *queue
	runs      []*run
	undecoded int // runs without a result; guarded by Loop.mu
}

// run is consecutive requests of one class.
type run struct {
	entries []*entry // those it was built for; its grants may go to others
	attempt Attempt
	sentAt  time.Time
	result  Result
}

// build chooses the requests, and returns at most limit operations for them.
func (a *ask) build(limit int) []numbered.Operation {
	turnArgs := a.choose(limit)
	ops := make([]numbered.Operation, len(a.runs))
	for i, r := range a.runs {
		r.attempt = r.entries[0].NewAttempt(len(r.entries), i > 0 && a.queue.order == Strict)
		ops[i] = r.attempt.Operation
		if turnArgs != nil {
			ops[i] = inTurn(ops[i], turnArgs)
			turnArgs = noClaim // a later run must not restore a claim that has been served
		}
	}
	return ops
}

// choose sets the runs, and returns the result of turnArgsLocked.
func (a *ask) choose(limit int) (turnArgs []any) {
	q := a.queue
	q.loop.mu.Lock()
	defer q.loop.mu.Unlock()
	q.state = inFlight
	if q.turns.yields || task.IsClosed(q.loop.Closed) {
		q.turns.yields = false
		return nil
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
	a.undecoded = len(a.runs)
	return a.turnArgsLocked()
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
func (a *ask) addLocked(l *line, slot int, size int64, limit int) *entry {
	q, now := a.queue, time.Now()
	budget := MaxCost
	if q.last.isBlocked() {
		budget = min(max(2*q.last.grantedCost, blockedCost), MaxCost)
	}
	var r *run
	for e := l.find(slot, size); e != nil; e = l.find(slot, size) {
		slot = e.slot + 1
		if q.passOverLocked(e, now) {
			continue
		}
		extends := r != nil && r.entries[0].Class == e.Class
		if budget <= 0 || !extends && len(a.runs) >= limit {
			return e
		}
		if !extends {
			r = &run{}
			a.runs = append(a.runs, r)
		}
		r.entries = append(r.entries, e)
		budget -= e.cost()
	}
	return nil
}

func (e *entry) cost() int { return max(e.Cost, 1) }

// needLocked returns how much time a waiter must have left for a grant to be of use to it. A plain semaphore and a
// limiter see no holds. Too long a guess wastes no permits, because they go to another waiter or to the second line.
func (q *queue) needLocked() time.Duration { return q.holdTime.Need(q.sender.RoundTrip()) }

// passOverLocked moves a waiter to the second line if its deadline is near, and reports whether it did.
func (q *queue) passOverLocked(e *entry, now time.Time) bool {
	if e.line != &q.waiting || !e.deadline.IsNear(now, q.needLocked()) {
		return false
	}
	q.waiting.remove(e)
	q.passed.push(e)
	return true
}
