package rlock

import (
	"cmp"
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/engine/hold"
	"github.com/holdfast-go/holdfast/internal/engine/owner"
)

// round is one attempt to win a majority, with one request to each member. A round that wins lives as
// long as its hold, and admits the grants that arrive late (quorum_late.go).
type round struct {
	call      *compositeCall
	hold      *compositeHold
	majority  *hold.Majority
	lease     time.Duration // of the hold
	requests  []*request    // in a vote, indexed like the members
	replies   chan *request // receives each request when it is done
	caller    *queuedCaller // of the call, if it queued and the round has won
	pending   []*request    // those without a grant or a reply when the round was won
	lateHolds owner.LateHolds
	running   atomic.Int32 // requests that aren't done

	// Guarded by hold.mu.

	state       roundState
	late        []*Hold // the members that joined late
	onMemberEnd func()  // nil until the hold has a context
}

// roundState determines what happens to a grant when it arrives.
type roundState int

const (
	roundOpen   roundState = iota // it counts towards the majority
	roundWon                      // it may join the hold
	roundClosed                   // it is released
)

// request is the TryLock of one member in one round.
type request struct {
	member  member
	index   int
	cancel  context.CancelCauseFunc               // also cancels the context of its hold
	granted bool                                  // its hold is part of the round's hold; guarded by hold.mu
	err     error                                 // set before done is closed; nil if granted
	busy    atomic.Pointer[errs.NotAcquiredError] // the reply to its first attempt, if that was busy
	done    chan struct{}                         // closed when its grant has joined or been released, or it has failed
}

func (req *request) isDone() bool { return task.IsClosed(req.done) }

// newRound returns a round that has no requests yet.
func (c *quorumCall) newRound() *round {
	l := c.lock
	g := &compositeHold{composite: &l.composite, parentCtx: c.parentCtx, fixedLease: c.opts.LeaseSet, memberTimeout: c.memberTimeout}
	c.majority.Reset(l.need) // the grants of earlier rounds have ended
	r := &round{call: &c.compositeCall, hold: g, majority: c.majority, lease: c.lease, replies: make(chan *request, len(l.members))}
	g.round = r
	g.newContext = r.newContext
	r.running.Store(int32(len(l.members)))
	return r
}

// send starts the request to member i.
func (r *round) send(i int, p memberWait) {
	g := r.hold
	// A request may outlive the call, so only the round cancels it.
	ctx, cancel := context.WithCancelCause(context.WithoutCancel(g.parentCtx))
	req := &request{member: g.composite.members[i], index: i, cancel: cancel, done: make(chan struct{})}
	r.requests = append(r.requests, req)
	g.cancels = append(g.cancels, cancel)
	go func() { // joined by abandon or by the hold's release
		defer func() {
			if r.running.Add(-1) == 0 {
				r.lateHolds.Close()
			}
			close(req.done)
			r.replies <- req
		}()
		req.err = task.ErrGoexit // unless the observer returns
		req.err = r.acquireMember(ctx, req, p)
	}()
}

// acquireMember runs one request. It releases a grant that the round can't use.
func (r *round) acquireMember(ctx context.Context, req *request, p memberWait) error {
	awaitEnclosing(ctx, req.member)
	if owner.From(ctx) == nil { // check after waiting: the enclosing hold may have gained this member
		ctx = owner.WithInner(ctx, owner.From(r.call.ctx))
	}
	p.onBusy = req.busy.Store
	h, err := r.call.tryMember(ctx, req.member, p)
	if err != nil || r.countGrant(req, h) || r.join(ctx, req, h) {
		return err
	}
	return errors.Join(script.ErrNoReply, releaseUnused(ctx, h))
}

// countGrant adds a grant to the round if it is open, and reports whether it did.
func (r *round) countGrant(req *request, h *Hold) bool {
	g := r.hold
	g.mu.Lock()
	defer g.mu.Unlock()
	if r.state == roundOpen {
		g.members = append(g.members, h)
		r.majority.Join()
		req.granted = true
	}
	return req.granted
}

// collect waits for replies until the round is decided, but no longer than timeout. It returns how long
// a majority took to reply, and whether it stopped before the timeout with replies missing.
//
// Once a majority has replied, the other members get the same time again. Waiting longer in a split
// vote would block the granted members for everyone, for the sake of a server that may be down.
//
// However, a busy reply may be caused by a leftover key, and then only the slow member can complete the
// majority. So the wait grows with the time for which the same holders have been seen. It is half of
// that time, so that callers that block each other wait less in each round.
//
// If the replies choose a gate, it also waits that extra time when one owner is known to have a majority. Otherwise
// chance would decide which members have replied, and processes would wait at different gates.
func (r *round) collect(seen *blockers, timeout time.Duration, choosesGate bool) (latency time.Duration, early bool) {
	start := time.Now()
	need := r.hold.composite.need
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	var t tally
	for range r.requests {
		select {
		case req := <-r.replies:
			t.add(req)
			seen.record(req)
		case <-timer.C:
			return latency, early
		case <-r.call.ctx.Done():
			return latency, false
		}
		isOwned := t.hasOwner(need, seen.ownID)
		if isOwned && !choosesGate {
			return latency, false
		}
		if t.granted+len(t.busy) < need {
			continue
		}
		elapsed := time.Since(start)
		latency = cmp.Or(latency, elapsed)
		limit := latency + max(latency, time.Millisecond)
		switch {
		case isOwned:
		case t.granted < need:
			limit = max(limit, seen.age(t.busy)/2)
		case !seen.contended: // nobody is known to be waiting, so a little more time costs nothing
			limit = max(limit, latency+minQuorumBackoff)
		}
		early = limit < timeout
		timer.Reset(min(limit, timeout) - elapsed)
	}
	return latency, false
}

// collectGrants waits until a majority is granted or all requests are done, but no longer than timeout. The reply of
// the gate has already been received.
func (r *round) collectGrants(timeout time.Duration) {
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	granted := 1
	for missing := len(r.requests) - 1; granted < r.hold.composite.need && missing > 0; missing-- {
		select {
		case req := <-r.replies:
			if req.err == nil {
				granted++
			}
		case <-timer.C:
			return
		case <-r.call.ctx.Done():
			return
		}
	}
}

// replied returns the members that have been granted or found busy, in the given order.
func (r *round) replied(order []int) []memberReply {
	r.hold.mu.Lock()
	defer r.hold.mu.Unlock()
	byMember := make(map[int]memberReply, len(r.requests))
	for _, req := range r.requests {
		if req.granted {
			byMember[req.index] = memberReply{index: req.index}
		} else if busy := req.busy.Load(); busy != nil {
			byMember[req.index] = memberReply{index: req.index, busy: true, holder: busy.Holder}
		}
	}
	var replies []memberReply
	for _, i := range order {
		if reply, ok := byMember[i]; ok {
			replies = append(replies, reply)
		}
	}
	return replies
}

// win ends the vote, and reports whether a majority was granted.
func (r *round) win() bool {
	g := r.hold
	g.mu.Lock()
	defer g.mu.Unlock()
	if len(g.members) < g.composite.need {
		r.state = roundClosed
		return false
	}
	r.state = roundWon
	for _, req := range r.requests {
		if !req.granted && !req.isDone() {
			r.pending = append(r.pending, req)
		}
	}
	return true
}

// close stops admitting grants, and cancels the requests that have none.
func (r *round) close() {
	r.hold.mu.Lock()
	defer r.hold.mu.Unlock()
	r.state = roundClosed
	for _, req := range r.requests {
		if !req.granted {
			req.cancel(script.ErrCommandTimeout)
		}
	}
}

// wait blocks until all requests are done or ctx is done.
func (r *round) wait(ctx context.Context) {
	for _, req := range r.requests {
		select {
		case <-req.done:
		case <-ctx.Done():
		}
	}
}

// abandon releases all grants, and returns the replies and the error of the release.
func (r *round) abandon() (tally, error) {
	r.close()
	err := r.call.undo(r.hold.snapshot()...)
	var t tally
	for _, req := range r.requests {
		<-req.done
		t.add(req)
	}
	return t, err
}
