package quorum

import (
	"cmp"
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/engine/composite"
	"github.com/holdfast-go/holdfast/internal/engine/hold"
	"github.com/holdfast-go/holdfast/internal/engine/owner"
)

// round is one attempt to win a majority, with one request to each member. A round that wins lives as
// long as its hold, and admits the grants that arrive late (late.go).
type round struct {
	call      *composite.Call
	hold      *composite.Hold
	majority  *hold.Majority
	lease     time.Duration // of the hold
	requests  []*request    // in a vote, indexed like the members
	replies   chan *request // receives each request when it is done
	caller    *queuedCaller // of the call, if it queued and the round has won
	pending   []*request    // those without a grant or a reply when the round was won
	lateHolds owner.LateHolds
	running   atomic.Int32 // requests that aren't done

	// Guarded by hold.Mu.

	state       roundState
	late        []hold.Impl // the members that joined late
	onMemberEnd func()      // nil until the hold has a context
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
	member  composite.Member
	index   int
	cancel  context.CancelCauseFunc               // also cancels the context of its hold
	granted bool                                  // its hold is part of the round's hold; guarded by hold.Mu
	err     error                                 // set before done is closed; nil if granted
	busy    atomic.Pointer[errs.NotAcquiredError] // the reply to its first attempt, if that was busy
	done    chan struct{}                         // closed when its grant has joined or been released, or it has failed
}

func (req *request) isDone() bool { return task.IsClosed(req.done) }

// newRound returns a round that has no requests yet.
func (c *quorumCall) newRound() *round {
	l := c.lock
	g := &composite.Hold{Lock: l.Lock, ParentCtx: c.parentCtx, FixedLease: c.Opts.LeaseSet, MemberTimeout: c.MemberTimeout}
	c.majority.Reset(l.Need) // the grants of earlier rounds have ended
	r := &round{call: &c.Call, hold: g, majority: c.majority, lease: c.lease, replies: make(chan *request, len(l.Members))}
	g.Round = r
	g.NewContext = r.newContext
	r.running.Store(int32(len(l.Members)))
	return r
}

// send starts the request to member i.
func (r *round) send(i int, p composite.MemberWait) {
	g := r.hold
	// A request may outlive the call, so only the round cancels it.
	ctx, cancel := context.WithCancelCause(context.WithoutCancel(g.ParentCtx))
	req := &request{member: g.Lock.Members[i], index: i, cancel: cancel, done: make(chan struct{})}
	r.requests = append(r.requests, req)
	g.Cancels = append(g.Cancels, cancel)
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
func (r *round) acquireMember(ctx context.Context, req *request, p composite.MemberWait) error {
	awaitEnclosing(ctx, req.member)
	if owner.From(ctx) == nil { // check after waiting: the enclosing hold may have gained this member
		ctx = owner.WithInner(ctx, owner.From(r.call.Ctx))
	}
	p.OnBusy = req.busy.Store
	h, err := r.call.TryMember(ctx, req.member, p)
	if err != nil || r.countGrant(req, h) || r.join(ctx, req, h) {
		return err
	}
	return errors.Join(script.ErrNoReply, releaseUnused(ctx, h))
}

// countGrant adds a grant to the round if it is open, and reports whether it did.
func (r *round) countGrant(req *request, h hold.Impl) bool {
	g := r.hold
	g.Mu.Lock()
	defer g.Mu.Unlock()
	if r.state == roundOpen {
		g.Members = append(g.Members, h)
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
	need := r.hold.Lock.Need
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
		case <-r.call.Ctx.Done():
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
	for missing := len(r.requests) - 1; granted < r.hold.Lock.Need && missing > 0; missing-- {
		select {
		case req := <-r.replies:
			if req.err == nil {
				granted++
			}
		case <-timer.C:
			return
		case <-r.call.Ctx.Done():
			return
		}
	}
}

// replied returns the members that have been granted or found busy, in the given order.
func (r *round) replied(order []int) []memberReply {
	r.hold.Mu.Lock()
	defer r.hold.Mu.Unlock()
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
	g.Mu.Lock()
	defer g.Mu.Unlock()
	if len(g.Members) < g.Lock.Need {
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

// Close implements composite.Round.
func (r *round) Close() {
	r.hold.Mu.Lock()
	defer r.hold.Mu.Unlock()
	r.state = roundClosed
	for _, req := range r.requests {
		if !req.granted {
			req.cancel(script.ErrCommandTimeout)
		}
	}
}

// IsRunning implements composite.Round.
func (r *round) IsRunning() bool { return r.running.Load() > 0 }

// OnMajorityReleased implements composite.Round. The next caller needn't wait for a slow server.
func (r *round) OnMajorityReleased(start time.Time) {
	if r.caller != nil {
		r.caller.reportRelease(start)
	}
}

// Wait implements composite.Round.
func (r *round) Wait(ctx context.Context) {
	for _, req := range r.requests {
		select {
		case <-req.done:
		case <-ctx.Done():
		}
	}
}

// abandon releases all grants, and returns the replies and the error of the release.
func (r *round) abandon() (tally, error) {
	r.Close()
	err := r.call.Undo(r.hold.Snapshot()...)
	var t tally
	for _, req := range r.requests {
		<-req.done
		t.add(req)
	}
	return t, err
}
