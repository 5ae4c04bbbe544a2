package simulation

import (
	"context"
	"errors"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/internal/history"
	"github.com/holdfast-go/holdfast/rlimiter"
	"github.com/holdfast-go/holdfast/rsemaphore"
)

// Numbers that all clients agree on.
const (
	permits = 3 // of a semaphore: enough for several holders, too few for all
	count   = 2 // of a latch
	rate    = 3 // of a limiter, in each interval
)

// numbered describes a call of a primitive without owners.
func (a *actor) numbered() history.Op { return history.Op{Kind: a.kind.is, Name: a.name(0)} }

// setUp sets a number unless it is already set. It is called repeatedly, because the server may lose its data.
func (a *actor) setUp(op history.Op, n int64, set func(context.Context, int64) (bool, error)) {
	op.Call, op.N, op.Bound = history.Set, n, a.timeout
	a.call(op, func(r *history.Result) error {
		did, err := set(context.Background(), n)
		if err == nil && !did {
			r.Outcome = history.Refused
		}
		return err
	})
}

// readNumber reads a number.
func (a *actor) readNumber(op history.Op, read func(context.Context) (int64, error)) {
	op.Call, op.Bound = history.Available, a.timeout
	a.call(op, func(r *history.Result) (err error) {
		r.Value, err = read(context.Background())
		return err
	})
}

// useSemaphore acquires and releases permits.
func (a *actor) useSemaphore() {
	op, s := a.numbered(), a.Semaphore(a.name(0))
	a.setUp(op, permits, s.TrySetPermits)
	if a.chance(0.1) {
		a.readNumber(op, s.Available)
	}
	q := a.drawSpec(context.Background(), false)
	op.Call, op.N, op.Bound = history.Acquire, 1+a.Int64N(2), q.bound
	r, id := a.call(op, func(r *history.Result) (err error) {
		switch q.calls {
		case "lock":
			err = s.Acquire(q.ctx, op.N)
		case "wait":
			err = s.TryAcquire(q.ctx, op.N, rsemaphore.Wait(q.d))
		default:
			err = s.TryAcquire(q.ctx, op.N)
		}
		r.Left = q.mayMissReply()
		return err
	})
	q.end()
	if r.Outcome != history.Done {
		return
	}
	time.Sleep(a.randomDuration())
	op.Call, op.Hold, op.Bound = history.Release, id, a.timeout
	a.call(op, func(*history.Result) error { return s.Release(context.Background(), op.N) })
}

// useExpirable acquires and releases a permit with a renewed or fixed lease.
func (a *actor) useExpirable() {
	op, e := a.numbered(), a.ExpirableSemaphore(a.name(0))
	a.setUp(op, permits, e.TrySetPermits)
	q := a.drawSpec(context.Background(), false)
	op.Call, op.N, op.Lease, op.Fixed, op.Bound = history.Acquire, 1, q.lease, q.fixed, q.bound
	var opts []rsemaphore.Option
	if q.fixed {
		opts = append(opts, rsemaphore.Lease(q.lease))
	}
	if q.calls == "wait" {
		opts = append(opts, rsemaphore.Wait(q.d))
	}
	var p *rsemaphore.Permit
	_, id := a.call(op, func(r *history.Result) (err error) {
		if q.calls == "lock" {
			p, err = e.Acquire(q.ctx, opts...)
		} else {
			p, err = e.TryAcquire(q.ctx, opts...)
		}
		if err == nil {
			r.IDs = []string{p.ID()}
		}
		r.Left = q.mayMissReply()
		return err
	})
	q.end()
	if p == nil {
		return
	}
	a.watch(id, p.Context())
	a.trackPermit(id, p)
	time.Sleep(a.randomDuration())
	op.Lease, op.Fixed, op.Hold, op.Of, op.Bound = 0, false, id, []string{p.ID()}, a.timeout
	if a.chance(0.1) {
		extend := op
		extend.Call, extend.Lease = history.Extend, a.lease+a.randomDuration()
		a.call(extend, func(*history.Result) error { return e.Extend(context.Background(), p.ID(), extend.Lease) })
		time.Sleep(a.randomDuration())
	}
	a.awake()
	if p.Context().Err() == nil {
		a.record.seen(id, a.record.now())
	}
	a.untrack(id)
	op.Call = history.Release
	byID := a.chance(0.3)
	a.call(op, func(*history.Result) error {
		if byID {
			return e.Release(context.Background(), p.ID())
		}
		return p.Release(context.Background())
	})
}

// useLatch sets a latch, counts it down, or waits for it.
func (a *actor) useLatch() {
	op, l := a.numbered(), a.Latch(a.name(0))
	switch {
	case a.chance(0.3):
		a.setUp(op, count, l.TrySetCount)
	case a.chance(0.6):
		op.Call, op.Bound = history.CountDown, a.timeout
		a.call(op, func(*history.Result) error { return l.CountDown(context.Background()) })
	case a.chance(0.1):
		a.readNumber(op, l.Count)
	default:
		q := a.drawSpec(context.Background(), false)
		defer q.end()
		op.Call, op.Bound = history.Await, q.bound
		a.call(op, func(r *history.Result) (err error) {
			switch q.calls {
			case "lock":
				err = l.Await(q.ctx)
			case "wait":
				err = l.TryAwait(q.ctx, holdfast.Wait(q.d))
			default:
				err = l.TryAwait(q.ctx)
			}
			r.Left = q.mayMissReply()
			return err
		})
	}
}

// useLimiter acquires permits from a rate limiter.
func (a *actor) useLimiter() {
	op, l := a.numbered(), a.RateLimiter(a.name(0))
	interval := max(time.Millisecond, (2 * a.pace).Truncate(time.Millisecond))
	set := op
	set.Lease = interval
	a.setUp(set, rate, func(ctx context.Context, n int64) (bool, error) {
		return l.TrySetRate(ctx, rlimiter.Overall, n, interval)
	})
	q := a.drawSpec(context.Background(), false)
	defer q.end()
	op.Call, op.N, op.Bound = history.Acquire, 1+a.Int64N(2), q.bound
	a.call(op, func(r *history.Result) (err error) {
		switch q.calls {
		case "lock":
			err = l.Acquire(q.ctx, op.N)
		case "wait":
			err = l.TryAcquire(q.ctx, op.N, rlimiter.Wait(q.d))
		default:
			err = l.TryAcquire(q.ctx, op.N)
		}
		r.Left = q.mayMissReply()
		if errors.Is(err, holdfast.ErrInvalid) { // the server has lost the rate
			r.Outcome = history.Refused
		}
		return err
	})
}
