package quorum

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/engine/composite"
	"github.com/holdfast-go/holdfast/internal/engine/hold"
	"github.com/holdfast-go/holdfast/internal/engine/owner"
)

// This file is the part of a quorum's call that waits: for its turn in the queue, and then at the gate.

// setQueue prepares l for queueing. A quorum with a custom Locker has no queue: one caller's result may not apply to the next.
func (l *Lock) setQueue() {
	if slices.ContainsFunc(l.Members, func(m composite.Member) bool { return m.Core() == nil }) {
		return
	}
	for i := range l.Members {
		l.gates = append(l.gates, i)
	}
	slices.SortStableFunc(l.gates, func(a, b int) int { return strings.Compare(l.Members[a].Address(), l.Members[b].Address()) })
	if slices.ContainsFunc(l.Members, composite.Member.IsReadLock) { // readers must not wait for each other
		return
	}
	var id strings.Builder
	for _, m := range l.Members {
		fmt.Fprintf(&id, "%q %q %s ", m.Site.Client, m.Site.Key, m.Site.Kind)
	}
	l.queueKey = queueKey{l.Members[0].Core().Object().Svc, id.String()}
}

// enqueue returns the queuedCaller of a call, or nil if the call doesn't queue.
func (l *Lock) enqueue(ctx context.Context, c *composite.Call) *queuedCaller {
	if !c.Waits || l.gates == nil || l.holdsMember(ctx) {
		return nil
	}
	trips := make([]time.Duration, len(l.Members))
	for i, m := range l.Members {
		trips[i] = m.RoundTrip()
	}
	slices.Sort(trips)
	return joinQueue(ctx, l.queueKey, trips[l.Need-1], &c.Opts)
}

// holdsMember reports whether the caller holds a member. It must not queue then: the callers before it may be
// waiting for its hold.
func (l *Lock) holdsMember(ctx context.Context) bool {
	scope := owner.ScopeOf(ctx)
	return slices.ContainsFunc(l.Members, func(m composite.Member) bool { return m.Core().Encloses(scope) })
}

// wait blocks until the call should vote or its context is done, and then returns neither a hold nor an error. It
// returns a hold if a gated round has won, and an error if the call has failed.
func (c *quorumCall) wait() (hold.Impl, error) {
	for c.caller != nil && c.Ctx.Err() == nil {
		p, hasTurn := c.awaitTurn()
		switch {
		case c.Ctx.Err() != nil:
		case c.caller == nil, hasTurn && !p.gated:
			return nil, nil
		case c.DeadlinePassed():
			err := c.caller.sharedRefusal()
			if !hasTurn {
				c.leaveQueue()
			}
			return nil, err
		case hasTurn:
			if h, err := c.runGatedRound(p); h != nil || err != nil {
				return h, err
			}
		}
	}
	return nil, nil
}

// awaitTurn blocks until the call has the turn. It returns false if its Wait elapses or its context is done first,
// or if it has left the queue because it can re-enter.
func (c *quorumCall) awaitTurn() (plan, bool) {
	p, hasTurn := c.caller.takeTurn()
	if hasTurn {
		return p, true
	}
	elapsed, stop := timerAt(c.Deadline)
	defer stop()
	var recheck <-chan time.Time
	interval := minQuorumBackoff
	for !hasTurn {
		if recheck == nil && owner.From(c.parentCtx) != nil { // another goroutine of the owner may acquire a member
			recheck = time.After(interval)
		}
		select {
		case <-c.caller.wake:
			p, hasTurn = c.caller.takeTurn()
		case <-recheck:
			if c.lock.holdsMember(c.parentCtx) {
				c.leaveQueue()
				return plan{}, false
			}
			recheck = nil
			interval = task.Backoff{Max: maxQuorumBackoff}.After(interval)
		case <-elapsed:
			return plan{}, false
		case <-c.Ctx.Done():
			return plan{}, false
		}
	}
	return p, true
}

// timerAt returns a channel that receives at the given time, or never if that is zero.
func timerAt(at time.Time) (_ <-chan time.Time, stop func()) {
	if at.IsZero() {
		return nil, func() {}
	}
	timer := time.NewTimer(time.Until(at))
	return timer.C, func() { timer.Stop() }
}

// lastRefusal returns why the other callers of the queue couldn't acquire the lock, or nil.
func (c *quorumCall) lastRefusal() error {
	if c.caller == nil {
		return nil
	}
	return c.queue.lastRefusal()
}

func (c *quorumCall) leaveQueue() {
	if c.caller != nil {
		c.caller.leave()
		c.caller = nil
	}
}

// runGatedRound waits for the gate, and then for a majority. If that fails it returns no hold, and an error only if
// a member may still be held. The vote that follows finds the reason.
func (c *quorumCall) runGatedRound(p plan) (hold.Impl, error) {
	r := c.newRound()
	r.send(p.gate, composite.MemberWait{Wait: composite.UntilCanceled, UseBy: c.gateDeadline(p)})
	result := c.awaitGate(r, p)
	if result == gateWon {
		c.caller.setReplaceable(false)
		limit := min(p.wait, c.MemberTimeout) // the gate's lease is running
		for i := range c.lock.Members {
			if i != p.gate {
				r.send(i, composite.MemberWait{TryFirst: true, Wait: limit})
			}
		}
		r.collectGrants(limit)
		if r.win() && c.Ctx.Err() == nil && r.hold.EndedError() == nil {
			h := c.register(r)
			c.caller.reportGate(gateWon, r.replied(c.lock.gates))
			return h, nil
		}
		result = gateFailed
	}
	_, undoErr := r.abandon()
	r.hold.Finish(undoErr)
	if c.Ctx.Err() != nil { // that says nothing about the gate
		result = gateLeft
	}
	c.caller.reportGate(result, nil)
	if undoErr != nil {
		return nil, fmt.Errorf("holdfast: lock %s: %w", errs.Quote(c.lock.Name), undoErr)
	}
	if result == gateFailed {
		c.BackOff(max(p.roundTrip, minQuorumBackoff))
	}
	return nil, nil
}

// gateDeadline returns the deadline that the gate's queue sees, or the zero time. The ticket expires then, unless a
// successor has refreshed it.
func (c *quorumCall) gateDeadline(p plan) time.Time {
	if p.hasSuccessor {
		return task.Sooner(p.nearAt, c.Deadline) // so the gate prefers the successor once that has the turn
	}
	if deadline, ok := c.Ctx.Deadline(); ok {
		return deadline.Add(-p.roundTrip) // the other members take that long
	}
	return time.Time{}
}

// awaitGate blocks until the gate is granted, and then returns gateWon.
//
// When its deadline is near or its Wait has elapsed, the caller offers its turn to the next one. It stays a little
// longer: the process keeps its place among the others, and an acquire in flight can be granted only to its owner.
func (c *quorumCall) awaitGate(r *round, p plan) gateResult {
	overlap := max(2*p.roundTrip, time.Millisecond)
	var leaveAt time.Time
	if !c.Deadline.IsZero() {
		leaveAt = c.Deadline.Add(overlap)
	}
	timeout := time.NewTimer(time.Until(task.Sooner(p.until, leaveAt)))
	defer timeout.Stop()
	checkDue := time.NewTimer(time.Until(p.checkAt))
	defer checkDue.Stop()
	short, stop := timerAt(task.Sooner(p.nearAt, c.Deadline))
	defer stop()

	var checking sync.WaitGroup
	defer checking.Wait()
	ctx, cancel := context.WithCancel(c.Ctx)
	defer cancel()
	checked := make(chan gateCheck, 1)
	start := time.Now()
	isBehind := false
	var skipUntil time.Time
	for {
		select {
		case <-checkDue.C:
			isBehind = c.lock.Members[p.gate].Core().IsQueuedBehind()
			if isBehind && time.Now().Before(skipUntil) {
				checked <- p.lastCheck
				continue
			}
			skipUntil = time.Now().Add(c.checkPause(start))
			checking.Go(func() {
				if check, err := c.lock.checkGate(ctx, p.lastCheck); err == nil { // otherwise the timeout leads to a vote
					checked <- check
				}
			})
		case check := <-checked:
			next, waits := c.caller.reportCheck(check, isBehind || c.lock.isOtherProcess(check.gate))
			if !waits {
				return gateLeft
			}
			p.lastCheck = next.lastCheck
			p.until = next.until
			checkDue.Reset(time.Until(next.checkAt))
			timeout.Reset(time.Until(task.Sooner(p.until, leaveAt)))
		case req := <-r.replies:
			if req.err != nil {
				return gateFailed
			}
			return gateWon
		case <-short:
			c.caller.setReplaceable(true)
			if p.hasSuccessor && c.caller.hasTurn() && !c.DeadlinePassed() { // the successor is gone, so it needs a new ticket
				return gateLeft
			}
		case <-c.caller.wake:
			if !c.caller.hasTurn() {
				leaveAt = task.Sooner(leaveAt, time.Now().Add(overlap))
				timeout.Reset(time.Until(task.Sooner(p.until, leaveAt)))
			}
		case <-timeout.C:
			return gateLeft
		case <-p.gateClosed:
			return gateLeft
		case <-c.Ctx.Done():
			return gateLeft
		}
	}
}

// reportVote tells the queue about a vote and its error. It reports whether the next round is gated.
func (c *quorumCall) reportVote(r *round, latency time.Duration, result outcome, err error) (gated bool) {
	if c.queue == nil || c.Ctx.Err() != nil {
		return false
	}
	if result == outcomeBusy || (result == outcomeFailed && errors.Is(err, errs.ErrUnavailable)) {
		c.queue.reportRefusal(err)
	}
	return c.caller != nil && c.caller.reportVote(vote{won: result == outcomeWon, latency: latency, replies: r.replied(c.lock.gates)})
}

// register returns the hold of a round that has won.
func (c *quorumCall) register(r *round) hold.Impl {
	if g := r.hold; c.caller != nil {
		r.caller = c.caller
		remaining := max(time.Until(g.ExpiresAt()), 0)
		c.caller.reportHold(&errs.NotAcquiredError{Name: g.Name(), Remaining: remaining, Holder: g.Owner()})
	}
	return c.lock.Register(r.hold, c.Opts)
}
