package quorum

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/engine/core"
	"github.com/holdfast-go/holdfast/internal/engine/hold"
	"github.com/holdfast-go/holdfast/internal/engine/lock"
	"github.com/holdfast-go/holdfast/internal/engine/sched"
)

// quorumQueue orders the callers of one process that wait for the same quorum, so that they don't split the vote
// among themselves. Only the caller that has the turn goes to Redis, in the way that the route says.
//
// The queue grants nothing, so safety doesn't depend on it. A hold blocks it for one time slice at most, so a hold
// that ends without Unlock can't stall it.
type quorumQueue struct {
	key queueKey // zero for the private queue of one call

	// Guarded by queues.mu.

	callers   int                       // calls that use the queue
	line      sched.Line[*queuedCaller] // the callers without the turn
	turn      *queuedCaller             // nil if nobody has it
	holder    *queuedCaller             // the latest winner, until it releases
	refusal   error                     // why the lock was last unavailable; nil if that isn't known
	refusedAt time.Time
	route     route
	timer     *time.Timer // calls updateLocked when the route ends
}

// queueKey identifies the members of a quorum. Callers may build a QuorumLock for each request.
type queueKey struct {
	client  *core.Services // of the first member; client IDs need not be unique
	members string
}

// queues has the queues that are in use. A quorum spans clients, so no client can own them.
var queues = struct {
	mu    sync.Mutex
	byKey map[queueKey]*quorumQueue
}{byKey: make(map[queueKey]*quorumQueue)}

// queuedCaller is one call in a quorumQueue.
type queuedCaller struct {
	queue    *quorumQueue
	wake     chan struct{} // signals that it has got or lost the turn
	callSite hold.CallSite

	// Guarded by queues.mu.

	sched.Caller
	replaceable bool      // it has the turn, but should pass it to a caller with more time
	left        bool      // the call no longer uses the queue
	wonAt       time.Time // when it acquired the lock
}

// joinQueue adds a call to the queue for key. roundTrip is the current estimate for a majority.
func joinQueue(ctx context.Context, key queueKey, roundTrip time.Duration, opts *hold.Options) *queuedCaller {
	c := &queuedCaller{
		Deadline: sched.DeadlineOf(ctx, time.Now(), opts.UseBy),
		wake:     make(chan struct{}, 1),
		callSite: opts.CallSite,
	}
	queues.mu.Lock()
	defer queues.mu.Unlock()
	q := queues.byKey[key]
	if q == nil {
		q = &quorumQueue{key: key}
		if key != (queueKey{}) {
			queues.byKey[key] = q
		}
	}
	c.queue = q
	q.callers++
	q.route.estimate = roundTrip
	q.line.Join(c)
	q.updateLocked()
	return c
}

// update runs f with the mutex held, and then acts on the new state.
func (q *quorumQueue) update(f func(now time.Time)) {
	queues.mu.Lock()
	defer queues.mu.Unlock()
	f(time.Now())
	q.updateLocked()
}

// updateLocked gives the turn to the next caller if it is due, and removes the queue once it has no use.
func (q *quorumQueue) updateLocked() {
	now := time.Now()
	q.route.advance(now)
	awaitsRelease := q.awaitsReleaseLocked()
	if !awaitsRelease {
		q.passTurnLocked(now)
	}
	switch {
	case awaitsRelease:
		q.setTimerLocked(q.route.until.Sub(now))
	case q.callers == 0 && q.route.state == routeGate && now.Before(q.route.checkAt): // the next caller needs the route
		q.setTimerLocked(q.route.checkAt.Sub(now))
	case q.callers == 0:
		if q.timer != nil {
			q.timer.Stop()
		}
		if queues.byKey[q.key] == q {
			delete(queues.byKey, q.key)
		}
	}
}

// awaitsReleaseLocked reports whether the next round has to wait for the local holder.
func (q *quorumQueue) awaitsReleaseLocked() bool {
	return q.holder != nil && q.route.state == routeDirect
}

func (q *quorumQueue) setTimerLocked(d time.Duration) {
	if q.timer == nil {
		q.timer = time.AfterFunc(d, func() { q.update(func(time.Time) {}) })
	} else {
		q.timer.Reset(d)
	}
}

// passTurnLocked gives the turn to the first caller whose deadline isn't near. If there is none, a free turn goes
// to one that was passed over.
func (q *quorumQueue) passTurnLocked(now time.Time) {
	if q.turn != nil && !q.turn.replaceable {
		return
	}
	next := q.line.FirstInTime(now, q.route.need())
	if q.turn == nil {
		next = q.line.Any()
	}
	if next == nil {
		return
	}
	if q.turn != nil {
		task.Wake(q.turn.wake)
	}
	q.turn = next
	q.turn.replaceable = false
	q.line.Leave(next)
	task.Wake(q.turn.wake)
}

// takeTurn returns what to do next if c has the turn. Otherwise it makes sure that c is queued, and returns false.
func (c *queuedCaller) takeTurn() (plan, bool) {
	queues.mu.Lock()
	defer queues.mu.Unlock()
	q := c.queue
	switch {
	case q.turn == c && q.awaitsReleaseLocked(): // a caller that it replaced has won
		q.turn = nil
		q.line.JoinFront(c)
	case q.turn != c && !c.IsInLine(): // it was replaced
		q.line.PassOver(c)
	}
	q.updateLocked()
	if q.turn != c {
		return plan{}, false
	}
	c.replaceable = false
	p := q.route.plan(c.Deadline)
	p.hasSuccessor = q.line.First() != nil && !c.Deadline.IsNear(time.Now(), q.route.need())
	return p, true
}

// hasTurn reports whether c has the turn.
func (c *queuedCaller) hasTurn() bool {
	queues.mu.Lock()
	defer queues.mu.Unlock()
	return c.queue.turn == c
}

// setReplaceable sets whether a caller with more time takes the turn from c.
func (c *queuedCaller) setReplaceable(replaceable bool) {
	c.queue.update(func(time.Time) { c.replaceable = replaceable })
}

// maxRefusalAge is how long the error of one attempt stands for those of other callers.
const maxRefusalAge = time.Second

// sharedRefusal returns the error for a call whose Wait has elapsed. It returns nil if the call should make a last
// attempt instead, because the reason isn't known or is outdated, or because no other caller would be disturbed.
func (c *queuedCaller) sharedRefusal() error {
	queues.mu.Lock()
	defer queues.mu.Unlock()
	q := c.queue
	now := time.Now()
	switch {
	case q.callers == 1:
		return nil
	case now.Sub(q.refusedAt) > maxRefusalAge:
		q.refusedAt = now // one attempt is enough
		return nil
	}
	return q.refusalLocked()
}

// lastRefusal returns why the lock was last unavailable, or nil.
func (q *quorumQueue) lastRefusal() error {
	queues.mu.Lock()
	defer queues.mu.Unlock()
	return q.refusalLocked()
}

// refusalLocked returns the last refusal, with a note while a caller of this queue holds the lock.
func (q *quorumQueue) refusalLocked() error {
	if busy, ok := errors.AsType[*errs.NotAcquiredError](q.refusal); ok && busy.Note == "" && q.holder != nil {
		return errs.WithNote(q.refusal, lock.HeldByThisProcess(q.holder.callSite))
	}
	return q.refusal
}

// reportRefusal records the error of a vote, which applies to every caller.
func (q *quorumQueue) reportRefusal(refusal error) {
	q.update(func(now time.Time) {
		q.refusal = refusal
		q.refusedAt = now
	})
}

// reportVote records the replies to a round that asked all members at once. It reports whether the next round waits
// at a gate, and so needs no backoff.
func (c *queuedCaller) reportVote(v vote) (gated bool) {
	q := c.queue
	q.update(func(now time.Time) {
		v.heldLocally = q.holder != nil && q.holder != c
		q.route.onVote(now, v)
		gated = q.route.state == routeGate
	})
	return gated
}

// reportGate records how a round that began at the gate has ended.
func (c *queuedCaller) reportGate(result gateResult, replies []memberReply) {
	c.queue.update(func(now time.Time) { c.queue.route.onGate(now, result, replies) })
}

// reportCheck records a check of the gate. It returns the new plan, and whether the call keeps waiting for that gate.
func (c *queuedCaller) reportCheck(check gateCheck, contended bool) (p plan, waits bool) {
	c.queue.update(func(now time.Time) {
		waits = c.queue.route.onCheck(now, check, contended)
		p = c.queue.route.plan(c.Deadline)
	})
	return p, waits
}

// reportHold records that the call has acquired the lock. refusal describes the hold to other callers. It must
// precede the report of the round, or the next caller could vote while the lock is held.
func (c *queuedCaller) reportHold(refusal error) {
	q := c.queue
	q.update(func(now time.Time) {
		q.holder = c
		q.refusal = refusal
		q.refusedAt = now
		c.wonAt = now
	})
}

// reportRelease records that the call's hold, which ended at the given time, has been released on a majority.
//
// A long hold may have outlasted the queue. The queue returns for a moment, or else a caller that locks in a loop would
// vote, and take the lock from the process whose turn it is.
func (c *queuedCaller) reportRelease(endedAt time.Time) {
	q := c.queue
	q.update(func(now time.Time) {
		q.route.holdTime.Observe(endedAt.Sub(c.wonAt))
		if q.callers == 0 && q.holder == c && q.route.state == routeGate {
			q.route.enterGate(now)
			if q.key != (queueKey{}) && queues.byKey[q.key] == nil {
				queues.byKey[q.key] = q
			}
		}
		if q.holder == c {
			q.holder = nil
		}
	})
}

// leave removes the call from the queue. It may be called more than once.
func (c *queuedCaller) leave() {
	q := c.queue
	q.update(func(time.Time) {
		if !c.left {
			c.left = true
			q.callers--
		}
		q.line.Leave(c)
		if q.turn == c {
			q.turn = nil
		}
	})
}
