package simulation

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/internal/history"
	"github.com/holdfast-go/holdfast/rlock"
)

func (a *actor) useLock() {
	if name := a.name(0); a.chance(0.05) {
		a.force(a.Lock(name))
	} else {
		a.hold(a.visit("", name), a.Lock(name))
	}
}

func (a *actor) useSpinLock() {
	name := a.name(0)
	a.hold(a.visit("spin", name), a.SpinLock(name, nil))
}

func (a *actor) useNonReentrantLock() {
	name := a.name(0)
	a.hold(a.visit(history.NonReentrant, name), a.Lock(name, rlock.NonReentrant()))
}

// useMultiLock acquires one of three names, or a multi lock of two of them.
func (a *actor) useMultiLock() {
	i := a.IntN(3)
	if a.chance(0.3) {
		a.hold(a.visit("", a.name(i)), a.Lock(a.name(i)))
		return
	}
	names := []string{a.name(i), a.name((i + 1) % 3)}
	if a.chance(0.5) {
		slices.Reverse(names)
	}
	a.hold(a.visit("multi", names...), a.MultiLock(a.Lock(names[0]), a.Lock(names[1])))
}

func (a *actor) useFencedLock() {
	name := a.name(0)
	a.hold(a.visit("", name), a.FencedLock(name))
}

// useFairLock uses a new owner each time, because the queue may still list an owner that has just canceled.
func (a *actor) useFairLock() {
	name := a.name(0)
	v := a.visit("", name)
	a.owners++
	v.op.Owner = fmt.Sprintf("%d-%d-%d", a.process, a.worker, a.owners)
	v.thread = holdfast.WithOwnerID(context.Background(), v.op.Owner)
	a.hold(v, a.FairLock(name))
}

// useRWLock reads, writes, or downgrades from writing to reading.
func (a *actor) useRWLock() {
	name := a.name(0)
	v, l := a.visit("", name), a.RWLock(name)
	switch {
	case a.chance(0.4):
		v.reads = true
		a.hold(v, l.Read())
	case a.chance(0.6):
		a.hold(v, l.Write())
	default:
		w, id := a.acquire(v, v.from(nil), l.Write())
		if w == nil {
			return
		}
		time.Sleep(a.randomDuration())
		reading := v
		reading.reads, reading.inside = true, true
		r, read := a.acquire(reading, v.from(w), l.Read())
		a.release(v, id, l.Write(), w)
		if r != nil { // no writer acquired in between
			time.Sleep(a.randomDuration())
			a.release(reading, read, l.Read(), r)
		}
	}
}

// visit is an actor's use of a lock, from acquiring its outermost hold to releasing it.
type visit struct {
	op     history.Op      // template for each call
	thread context.Context // has an explicit owner; nil if there is none
	reads  bool
	inside bool // inside a hold, waits are bounded
}

// visit starts a visit, either with the explicit owner that this actor reuses like a thread, or with a unique one.
func (a *actor) visit(flavor string, names ...string) visit {
	v := visit{op: history.Op{Kind: a.kind.is, Flavor: flavor, Name: names[0]}}
	if len(names) > 1 {
		v.op.Name, v.op.Names = "", names
	}
	v.thread, v.op.Owner = a.owner()
	return v
}

// from returns a context to lock with, nested in another hold unless that is nil. An explicit owner re-enters by
// identity, like a thread. Otherwise the context must derive from the latest hold.
func (v visit) from(within *rlock.Hold) context.Context {
	switch {
	case v.thread != nil:
		return v.thread
	case within != nil:
		return within.Context()
	}
	return context.Background()
}

// hold acquires a lock, works, may re-enter it, and releases it.
func (a *actor) hold(v visit, l rlock.Locker) { a.enter(v, nil, l, 0.3) }

// enter is like hold, but nested in another hold unless that is nil.
func (a *actor) enter(v visit, within *rlock.Hold, l rlock.Locker, again float64) {
	v.inside = within != nil
	h, id := a.acquire(v, v.from(within), l)
	if h == nil {
		return
	}
	time.Sleep(a.randomDuration())
	if a.chance(0.1) {
		op := v.op
		op.Call, op.Hold, op.Lease, op.Bound = history.Extend, id, a.lease+a.randomDuration(), a.timeout
		a.call(op, func(*history.Result) error { return h.Extend(context.Background(), op.Lease) })
	}
	if a.chance(again) && h.Context().Err() == nil {
		a.enter(v, h, l, again/2)
	}
	if a.chance(0.1) && within == nil {
		a.transfer(v, id, h)
		return
	}
	time.Sleep(a.randomDuration())
	a.release(v, id, l, h)
}

// acquire acquires a lock and starts recording how long the hold is certain.
func (a *actor) acquire(v visit, ctx context.Context, l rlock.Locker) (h *rlock.Hold, id int64) {
	q := a.drawSpec(ctx, !v.inside)
	op := v.op
	op.Call, op.Lease, op.Fixed, op.Bound = history.Acquire, q.lease, q.fixed, q.bound
	if v.reads {
		op.Call = history.Read
	}
	var opts []rlock.Option
	if q.fixed {
		opts = append(opts, holdfast.Lease(q.lease))
	}
	if q.calls == "wait" {
		opts = append(opts, holdfast.Wait(q.d))
	}
	if !v.inside && !v.reads && a.obstacle(0.2) {
		op.AtLeast = a.randomDuration() + time.Millisecond
		opts = append(opts, holdfast.AtLeast(op.AtLeast))
	}
	_, id = a.call(op, func(r *history.Result) (err error) {
		if op.Kind == history.Fair {
			defer a.watchQueue(op)()
		}
		if q.calls == "lock" {
			h, err = l.Lock(q.ctx, opts...)
		} else {
			h, err = l.TryLock(q.ctx, opts...)
		}
		if err == nil {
			r.Granted = h.Token()
		}
		r.Left = q.mayMissReply()
		return err
	})
	q.end()
	if h == nil {
		return nil, id
	}
	a.watch(id, h.Context())
	a.trackHold(v, id, h)
	if q.fixed && a.obstacle(0.3) { // until the last moment before others can acquire
		<-h.Context().Done()
	}
	return h, id
}

// watchQueue polls the queue of a fair lock until the waiter appears in it or the polling is canceled.
func (a *actor) watchQueue(op history.Op) (off context.CancelFunc) {
	ctx, off := context.WithCancel(context.Background())
	id, place := a.calling, a.ID()+":"+op.Owner
	go func() {
		for pause := a.pace / 10; ctx.Err() == nil; pause *= 2 {
			select {
			case <-time.After(pause):
			case <-ctx.Done():
				return
			}
			for _, at := range a.server.List("redisson_lock_queue:{" + op.Name + "}") {
				if ctx.Err() == nil && (at == place || strings.HasPrefix(at, place+":")) {
					a.record.queued(id)
					return
				}
			}
		}
	}()
	return off
}

// watch records how long a hold is certain: until its context is done or it is released.
func (a *actor) watch(id int64, hold context.Context) {
	alive := hold.Err() == nil // otherwise it was lost while the client was paused
	if alive {
		a.record.seen(id, a.record.now())
	}
	context.AfterFunc(hold, func() {
		cause := context.Cause(hold)
		if errors.Is(cause, holdfast.ErrReleased) {
			return
		}
		if alive {
			a.record.seen(id, a.lastAwake(a.record.now()))
		}
		if errors.Is(cause, holdfast.ErrLost) {
			a.record.lossNotified(id, cause)
		}
	})
}

// release releases a hold, directly or as the latest hold of its owner, sometimes with a canceled context.
func (a *actor) release(v visit, id int64, l rlock.Locker, h *rlock.Hold) {
	op := v.op
	op.Call, op.Hold, op.Bound = history.Release, id, a.timeout
	if v.reads {
		op.Call = history.ReadEnd
	}
	ctx := context.Background()
	if v.thread != nil {
		ctx = v.thread
	}
	if a.chance(0.2) {
		over, cancel := context.WithCancel(ctx)
		cancel()
		ctx = over
	}
	byOwner := l != nil && v.thread != nil && a.chance(0.5)
	a.awake()
	if h.Context().Err() == nil {
		a.record.seen(id, a.record.now())
	} else {
		byOwner = false // it would release the one before
	}
	a.untrack(id)
	a.call(op, func(r *history.Result) error {
		r.Left = ctx.Err() != nil
		if byOwner {
			return l.Unlock(ctx)
		}
		return h.Unlock(ctx)
	})
}
