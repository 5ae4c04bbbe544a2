package simulation

import (
	"context"
	"time"
)

// acquireSpec describes how to acquire a lock or permits.
type acquireSpec struct {
	ctx   context.Context
	end   context.CancelFunc
	calls string        // lock (waits until ctx is done), try, or wait (for at most d)
	d     time.Duration //
	lease time.Duration
	fixed bool          // it isn't renewed
	bound time.Duration // limit of the call without faults; 0: it waits as long as others hold the name
}

// drawSpec chooses how to acquire. An actor that already holds something never waits without a bound.
func (a *actor) drawSpec(ctx context.Context, forever bool) acquireSpec {
	q := acquireSpec{ctx: ctx, end: func() {}, lease: a.lease, calls: "try", bound: a.timeout}
	if a.obstacle(0.2) {
		q.fixed, q.lease = true, a.lease/2+time.Duration(a.Int64N(int64(a.lease/2))).Truncate(time.Millisecond)
	} else if a.kind.backlog {
		q.fixed = a.chance(0.7)
	}
	switch {
	case forever && a.chance(0.5):
		q.calls, q.bound = "lock", 0
	case a.chance(0.3):
	case a.chance(0.3): // a waiter that cancels
		q.calls, q.d = "lock", a.randomDuration()
		q.bound = q.d
		var cancel context.CancelFunc
		q.ctx, cancel = context.WithCancel(ctx)
		timer := time.AfterFunc(q.d, cancel)
		// The timer is stopped after a successful call, or it would cancel the hold's context.
		q.end = func() { timer.Stop() }
	default:
		q.calls, q.d = "wait", a.randomDuration()
		q.bound = q.d + a.timeout
	}
	return q
}

// mayMissReply reports whether the caller may be the reason for a missing reply: its context was done, or the last attempt had
// very little time.
func (q acquireSpec) mayMissReply() bool { return q.calls == "wait" || q.ctx.Err() != nil }
