package worker

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/internal/history"
	"github.com/holdfast-go/holdfast/internal/base/keys"
	"github.com/holdfast-go/holdfast/rlock"
)

// checkInterval is how often a holder checks its hold and records the observation.
const checkInterval = 100 * time.Millisecond

// acquireSpec describes how to acquire a lock or permits.
type acquireSpec struct {
	ctx   context.Context // of one call
	end   context.CancelFunc
	wait  bool // Lock, not TryLock
	opts  []rlock.Option
	lease time.Duration
	fixed bool // it isn't renewed
	bound time.Duration
	short bool // the last attempt may have had very little time for its reply
}

// mayMissReply reports whether the caller may be the reason for a missing reply.
func (q acquireSpec) mayMissReply() bool { return q.short || q.ctx.Err() != nil }

// drawSpec chooses how to acquire. forever allows an unbounded wait.
func (a *actor) drawSpec(ctx context.Context, forever, leased bool) acquireSpec {
	q := acquireSpec{ctx: ctx, end: func() {}, lease: a.Lease}
	if leased && a.chance(0.3) {
		q.fixed, q.lease = true, a.Lease/2+a.upTo(a.Lease/2)
		q.opts = append(q.opts, rlock.Lease(q.lease))
	}
	switch {
	case a.chance(0.2):
		q.bound = a.CommandTimeout
		if a.chance(0.3) {
			q.opts = append(q.opts, rlock.Wait(0))
		}
	case a.chance(0.2): // a waiter that cancels
		q.wait, q.bound = true, 10*time.Millisecond+a.upTo(500*time.Millisecond)
		q.ctx, q.end = a.cancelAfter(ctx, q.bound)
	case forever && a.chance(0.3):
		q.wait = true
	default:
		d := a.upTo(2 * time.Second)
		q.opts, q.bound = append(q.opts, rlock.Wait(d)), d+a.CommandTimeout
		q.short = true
	}
	return q
}

// cancelAfter returns a context that is canceled or times out after d. A caller that succeeds stops it, and it then lasts
// until end is called.
func (a *actor) cancelAfter(ctx context.Context, d time.Duration) (context.Context, context.CancelFunc) {
	if a.chance(0.3) {
		return context.WithTimeout(ctx, d)
	}
	ctx, cancel := context.WithCancel(ctx)
	timer := time.AfterFunc(d, cancel)
	return ctx, func() {
		timer.Stop()
		cancel()
	}
}

// mode is how a lock is used.
type mode struct{ take, give, count history.Call }

var (
	writing = mode{history.Acquire, history.Release, history.HoldCount}
	reading = mode{history.Read, history.ReadEnd, history.ReadCount}
)

// useLock acquires one of the locks that share a layout.
func (a *actor) useLock() {
	i := a.IntN(a.Names)
	op := history.Op{Kind: history.Lock, Flavor: "plain", Name: a.nameOf(history.Lock, i)}
	l := rlock.Locker(a.client.Lock(op.Name))
	again := 0.2
	// Most names are used by one kind only. A spin lock publishes no release, so other kinds would have to poll.
	switch i % 3 {
	case 0:
		if a.chance(0.9) {
			op.Flavor, l = "spin", a.client.SpinLock(op.Name, nil)
		}
	case 1:
		if a.chance(0.3) {
			op.Flavor, l, again = history.NonReentrant, a.client.Lock(op.Name, rlock.NonReentrant()), 0.05
		}
	}
	if a.Names > 1 && i%3 != 0 && a.chance(0.2) {
		op.Flavor, op.Names = "multi", []string{op.Name, a.nameOf(history.Lock, (i+1)%a.Names)}
		op.Name = ""
		if a.chance(0.5) {
			slices.Reverse(op.Names)
		}
		l = a.client.MultiLock(a.client.Lock(op.Names[0]), a.client.Lock(op.Names[1]))
	}
	if op.Name != "" && a.chance(0.1) {
		a.readNumber(context.Background(), op, history.IsLocked, func(ctx context.Context) (int64, error) {
			is, err := l.IsLocked(ctx)
			if is {
				return 1, err
			}
			return 0, err
		})
		return
	}
	ctx, owner := a.owner()
	op.Owner = owner
	a.hold(ctx, op, l, writing, again, nil)
}

// useFairLock waits for a fair lock and watches its queue meanwhile.
func (a *actor) useFairLock() {
	op := history.Op{Kind: history.Fair, Name: a.name(history.Fair)}
	ctx, owner := a.owner()
	op.Owner = owner
	a.hold(ctx, op, a.client.FairLock(op.Name), writing, 0.1, nil)
}

// inQueue polls the queue of a fair lock until a waiter appears in it.
func (a *actor) inQueue(ctx context.Context, id int64, name, owner string) {
	queue, place := keys.Prefixed("redisson_lock_queue", name), a.client.ID()+":"+owner+":" // and a number
	for ctx.Err() == nil {
		waiting, err := a.rdb.LRange(ctx, queue, 0, -1).Result()
		stands := slices.ContainsFunc(waiting, func(w string) bool { return strings.HasPrefix(w, place) })
		if at := history.Now(); err == nil && stands && ctx.Err() == nil {
			a.Queued(id, at)
			return
		}
		select {
		case <-time.After(20 * time.Millisecond):
		case <-ctx.Done():
		}
	}
}

// useFencedLock guards the register with the token.
func (a *actor) useFencedLock() {
	op := history.Op{Kind: history.Fenced, Name: a.name(history.Fenced)}
	ctx, owner := a.owner()
	op.Owner = owner
	a.hold(ctx, op, a.client.FencedLock(op.Name), writing, 0.1, func(id int64, h *rlock.Hold) {
		if a.Register != "" {
			a.write(id, op.Name, owner, h)
		}
	})
}

// useRWLock reads, writes, or downgrades from writing to reading.
func (a *actor) useRWLock() {
	op := history.Op{Kind: history.RW, Name: a.name(history.RW)}
	l := a.client.RWLock(op.Name)
	ctx, owner := a.owner()
	op.Owner = owner
	switch {
	case a.chance(0.5):
		a.hold(ctx, op, l.Read(), reading, 0.2, nil)
	case a.chance(0.6):
		a.hold(ctx, op, l.Write(), writing, 0.2, nil)
	case a.chance(0.8): // no writer acquires in between
		var reads *rlock.Hold
		var read int64
		a.hold(ctx, op, l.Write(), writing, 0, func(_ int64, h *rlock.Hold) {
			reads, read = a.acquire(h.Context(), op, l.Read(), reading)
		})
		if reads != nil {
			a.observe(read, reads.Context(), a.work())
			a.release(op, read, reads, reading)
		}
	default: // an upgrade, which is rejected
		a.hold(ctx, op, l.Read(), reading, 0, func(_ int64, h *rlock.Hold) {
			if up, id := a.acquire(h.Context(), op, l.Write(), writing); up != nil {
				a.release(op, id, up, writing)
			}
		})
	}
}

// hold acquires a lock, works, may re-enter it, and releases it. If with is not nil, it is called while the lock is
// held.
func (a *actor) hold(ctx context.Context, op history.Op, l rlock.Locker, m mode, again float64, with func(id int64, h *rlock.Hold)) {
	h, id := a.acquire(ctx, op, l, m)
	if h == nil {
		return
	}
	d := a.work()
	live := a.observe(id, h.Context(), d/2)
	if live && with != nil {
		with(id, h)
	}
	if live && a.chance(0.1) {
		a.extend(op, id, func(ctx context.Context, d time.Duration) error { return h.Extend(ctx, d) })
	}
	if live && a.chance(again) {
		a.hold(h.Context(), op, l, m, again/2, with)
	}
	if live && op.Name != "" && a.chance(0.1) {
		a.readNumber(h.Context(), op, m.count, func(ctx context.Context) (int64, error) {
			n, err := l.HoldCount(ctx)
			return int64(n), err
		})
	}
	a.observe(id, h.Context(), d/2)
	a.release(op, id, h, m)
}

// acquire acquires a lock.
func (a *actor) acquire(ctx context.Context, op history.Op, l rlock.Locker, m mode) (h *rlock.Hold, id int64) {
	// A caller whose context shows that it already holds something never waits forever.
	q := a.drawSpec(ctx, ctx.Done() == nil, true)
	op.Call, op.Lease, op.Fixed, op.Bound = m.take, q.lease, q.fixed, q.bound
	if at, ok := q.ctx.Deadline(); ok {
		op.Deadline = history.After(history.Now(), time.Until(at))
	}
	_, id = a.call(op, func(id int64, r *history.Result) (err error) {
		if op.Kind == history.Fair && a.chance(0.3) {
			watch, end := context.WithCancel(q.ctx)
			defer end()
			a.watchers.Go(func() { a.inQueue(watch, id, op.Name, op.Owner) })
		}
		if q.wait {
			h, err = l.Lock(q.ctx, q.opts...)
		} else {
			h, err = l.TryLock(q.ctx, q.opts...)
		}
		if err == nil {
			r.Granted = h.Token()
		}
		r.Left = q.mayMissReply()
		return err
	})
	if h == nil {
		q.end()
		return nil, id
	}
	a.observe(id, h.Context(), 0)
	context.AfterFunc(h.Context(), q.end) // the hold's context derives from the caller's
	return h, id
}

func (a *actor) release(op history.Op, id int64, h *rlock.Hold, m mode) {
	op.Call, op.Hold, op.Lease, op.Fixed, op.Bound = m.give, id, 0, false, a.CommandTimeout
	a.call(op, func(int64, *history.Result) error { return h.Unlock(context.Background()) })
}

// extend extends the lease of an acquisition.
func (a *actor) extend(op history.Op, id int64, do func(context.Context, time.Duration) error) {
	op.Call, op.Hold, op.Lease, op.Bound = history.Extend, id, a.Lease+a.upTo(a.Lease), a.CommandTimeout
	a.call(op, func(int64, *history.Result) error { return do(context.Background(), op.Lease) })
}

// readNumber reads a number.
func (a *actor) readNumber(ctx context.Context, op history.Op, c history.Call, read func(context.Context) (int64, error)) {
	op.Call, op.Lease, op.Bound = c, 0, a.CommandTimeout
	a.call(op, func(_ int64, r *history.Result) (err error) {
		r.Value, err = read(ctx)
		r.Left = ctx.Err() != nil
		return err
	})
}

// work is how long a hold is used: mostly short, sometimes longer than its lease.
func (a *actor) work() time.Duration {
	switch {
	case a.chance(0.02):
		return a.Lease + a.upTo(a.Lease)
	case a.chance(0.1):
		return a.upTo(200 * time.Millisecond)
	}
	return a.upTo(5 * time.Millisecond)
}

// observe works for d under an acquisition, checks it periodically, and records when it was certain and when it was found
// lost. It reports whether it is still held.
func (a *actor) observe(id int64, hold context.Context, d time.Duration) bool {
	until := history.After(history.Now(), d)
	var certain int64
	for {
		at := history.Now()
		if err := hold.Err(); err != nil {
			if certain != 0 {
				a.Seen(id, certain)
			}
			if cause := context.Cause(hold); errors.Is(cause, holdfast.ErrLost) {
				a.Told(id, cause)
			}
			return false
		}
		certain = at
		left := time.Duration(until - at)
		if left <= 0 {
			a.Seen(id, certain)
			return true
		}
		if left > checkInterval {
			a.Seen(id, certain)
		}
		select {
		case <-time.After(min(left, checkInterval)):
		case <-hold.Done():
		}
	}
}
