package wait

import (
	"time"

	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/conn/throttle"
	"github.com/holdfast-go/holdfast/internal/engine/numbered"
	"github.com/holdfast-go/holdfast/internal/engine/sched"
)

// blockedCost is the least Request.Cost that a blocked queue asks for. It asks for twice what it was last granted
// if that is more, and for MaxCost once nothing is refused.
const blockedCost = 16

// ask is the requests of a queue in one command. It implements numbered.Batch.
type ask struct {
	queue     *queue
	attempts  []*Attempt
	clients   sched.Request
	status    sched.Status // of the queue of clients, if hasStatus is set
	hasStatus bool
	undecoded int // attempts without a result; guarded by Loop.mu
}

// Work is that of the queue. An ask is new work unless the client has a ticket, for which others would have to wait.
func (a *ask) Work() throttle.Work {
	q := a.queue
	q.loop.mu.Lock()
	defer q.loop.mu.Unlock()
	if q.line.Len() == 0 || q.contender.IsQueued() {
		return throttle.Work{}
	}
	return q.work
}

// Build chooses the requests, and appends at most limit operations: the attempts, and one for the queue of clients.
func (a *ask) Build(ops []numbered.Operation, limit int) []numbered.Operation {
	a.choose(limit - 1)
	for i, at := range a.attempts {
		at.Count = len(at.waiters)
		at.Follows = i > 0 && a.queue.order == Strict
		ops = append(ops, at.waiters[0].Acquirer.Acquire(at))
		ops[i].Grants, ops[i].OnCancel = true, numbered.Resolve
	}
	if a.clients.Mode == "" {
		return ops
	}
	if a.clients.Mode != sched.Take {
		ops[0].RetriedWithin = min(a.queue.loop.Poll, a.clients.Expires())
	}
	return withClients(ops, &a.clients)
}

// choose sets the attempts, and how they use the queue of clients.
func (a *ask) choose(limit int) {
	q := a.queue
	q.loop.mu.Lock()
	defer q.loop.mu.Unlock()
	q.state = inFlight
	if q.yields || task.IsClosed(q.loop.Drain.Closed) {
		q.yields = false
		return
	}
	q.due = false
	q.askedSeq = q.lastSeq
	now := time.Now()
	waitingLimit := limit
	smallest, smallestPassed := q.line.Smallest()
	if q.order == FirstFit && smallestPassed < smallest {
		waitingLimit = (limit + 1) / 2
	}
	complete := a.addFittingLocked(candidates{queue: q, now: now, size: sched.AnySize}, smallest, waitingLimit)
	if smallest, smallestPassed = q.line.Smallest(); complete {
		a.addFittingLocked(candidates{queue: q, arePassedOver: true, size: sched.AnySize}, smallestPassed, limit)
	} else if q.order == FirstFit { // smaller requests can use permits that the waiting ones can't
		a.addFittingLocked(candidates{queue: q, arePassedOver: true, size: smallest - 1}, smallestPassed, limit)
	}
	a.undecoded = len(a.attempts)
	if len(a.attempts) > 0 {
		a.clients = q.clientsRequestLocked(now)
	}
}

// candidates is the waiters of at most a size that are in time, or else those that were passed over. As an iter.Seq, it
// would make every loop over it allocate.
type candidates struct {
	queue         *queue
	now           time.Time
	arePassedOver bool
	size          int64
}

func (c candidates) allLocked(yield func(*waiter) bool) {
	if c.arePassedOver {
		c.queue.line.PassedOver(c.size)(yield)
	} else {
		c.queue.line.InTime(c.now, c.queue.needLocked(), c.size)(yield)
	}
}

// addFittingLocked adds the first candidates, and reports whether that was all of them. If they may be too large, it also
// adds the next ones that are not. smallest is the least size among them.
func (a *ask) addFittingLocked(c candidates, smallest int64, limit int) (complete bool) {
	q := a.queue
	if smallest > c.size {
		return true
	}
	if q.order == Strict || !q.last.isBlocked() {
		return a.addLocked(c, limit)
	}
	if complete = a.addLocked(c, (len(a.attempts)+limit)/2); !complete {
		c.size = min(max(q.last.busy.Free, smallest), c.size)
		a.addLocked(c, limit)
	}
	return complete
}

// addLocked adds waiters until their cost is reached or the ask has limit attempts, and reports whether it added all.
func (a *ask) addLocked(c candidates, limit int) (complete bool) {
	budget := MaxCost
	if last := &a.queue.last; last.isBlocked() {
		budget = min(max(2*last.grantedCost, blockedCost), MaxCost)
	}
	var at *Attempt
	for w := range c.allLocked {
		if w.askedIn == a {
			continue
		}
		extends := at != nil && at.Class == w.Class
		isFull := !extends && len(a.attempts) >= limit
		if budget <= 0 || isFull {
			return false
		}
		if !extends {
			at = &Attempt{Class: w.Class}
			a.attempts = append(a.attempts, at)
		}
		at.waiters = append(at.waiters, w)
		w.askedIn = a
		budget -= w.cost()
	}
	return true
}

func (w *waiter) cost() int { return max(w.Cost, 1) }

// needLocked returns how much time a waiter must have left for a grant to be of use to it. A plain semaphore and a
// limiter see no holds. Too long a guess wastes no permits, because they go to another waiter or to one that is passed over.
func (q *queue) needLocked() time.Duration { return q.holdTime.Need(q.sender.RoundTrip()) }
