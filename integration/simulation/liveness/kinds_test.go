package liveness

import (
	"context"
	"errors"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/rlimiter"
	"github.com/holdfast-go/holdfast/rquota"
	"github.com/holdfast-go/holdfast/rsemaphore"
)

// family tells the primitives apart by what limits their grants.
type family int

const (
	locks      family = iota // one holder
	semaphores               // a number of holders; a request that doesn't fit is skipped
	limiters                 // a number of permits in an interval; no request is skipped
)

// blocking is the wait of a call that only its context limits.
const blocking time.Duration = -1

// primitive is one client's access to the name of a workload.
type primitive struct {
	// acquire returns a nil release if there is nothing to release.
	acquire func(ctx context.Context, size int64, wait time.Duration) (release func() error, err error)
	force   func(context.Context) (bool, error) // only of locks
}

// kind is a primitive under test.
type kind struct {
	name   string
	family family
	leased bool // what a failed client holds returns after a lease
	open   func(c *holdfast.Client, name string, capacity int64, work time.Duration) primitive
}

var kinds = []kind{
	{"plain", locks, true, lock(func(c *holdfast.Client, name string) holdfast.Locker { return c.Lock(name) })},
	{"fenced", locks, true, lock(func(c *holdfast.Client, name string) holdfast.Locker { return c.FencedLock(name) })},
	{"fair", locks, true, lock(func(c *holdfast.Client, name string) holdfast.Locker { return c.FairLock(name) })},
	{"write", locks, true, lock(func(c *holdfast.Client, name string) holdfast.Locker { return c.RWLock(name).Write() })},
	{"semaphore", semaphores, false, semaphore},
	{"expirable", semaphores, true, expirable((*rsemaphore.Expirable).WithDefault)},
	{"limit", semaphores, true, expirable((*rsemaphore.Expirable).WithLimit)},
	{"limiter", limiters, false, limiter},
	{"quota", limiters, false, quota},
}

func lock(get func(*holdfast.Client, string) holdfast.Locker) func(*holdfast.Client, string, int64, time.Duration) primitive {
	return func(c *holdfast.Client, name string, _ int64, _ time.Duration) primitive {
		l := get(c, name)
		return primitive{force: l.ForceUnlock, acquire: func(ctx context.Context, _ int64, wait time.Duration) (func() error, error) {
			var h *holdfast.Hold
			var err error
			if wait == blocking {
				h, err = l.Lock(ctx)
			} else {
				h, err = l.TryLock(ctx, holdfast.Wait(wait))
			}
			return func() error { return h.Unlock(context.Background()) }, err
		}}
	}
}

func semaphore(c *holdfast.Client, name string, capacity int64, _ time.Duration) primitive {
	s := c.Semaphore(name).WithDefault(capacity)
	return primitive{acquire: func(ctx context.Context, size int64, wait time.Duration) (func() error, error) {
		release := func() error { return s.Release(context.Background(), size) }
		if wait == blocking {
			return release, s.Acquire(ctx, size)
		}
		return release, s.TryAcquire(ctx, size, holdfast.Wait(wait))
	}}
}

func expirable(with func(*rsemaphore.Expirable, int64) *rsemaphore.Expirable) func(*holdfast.Client, string, int64, time.Duration) primitive {
	return func(c *holdfast.Client, name string, capacity int64, _ time.Duration) primitive {
		s := with(c.ExpirableSemaphore(name), capacity)
		return primitive{acquire: func(ctx context.Context, size int64, wait time.Duration) (func() error, error) {
			var opts []rsemaphore.Option
			if wait != blocking {
				opts = append(opts, holdfast.Wait(wait))
			}
			permits, err := s.AcquireN(ctx, int(size), opts...)
			return func() error {
				ids := make([]string, len(permits))
				for i, p := range permits {
					ids[i] = p.ID()
				}
				_, err := s.TryRelease(context.Background(), ids...)
				return err
			}, err
		}}
	}
}

func limiter(c *holdfast.Client, name string, capacity int64, interval time.Duration) primitive {
	l := c.RateLimiter(name, rlimiter.Default(rlimiter.Overall, capacity, interval))
	return primitive{acquire: func(ctx context.Context, size int64, wait time.Duration) (func() error, error) {
		if wait == blocking {
			return nil, l.Acquire(ctx, size)
		}
		return nil, l.TryAcquire(ctx, size, holdfast.Wait(wait))
	}}
}

// quota is a rate. It has room whenever a sliding window has, so the checks of a limiter apply.
func quota(c *holdfast.Client, name string, capacity int64, interval time.Duration) primitive {
	q := c.Quota(name, rquota.Rate("rate", capacity, interval))
	return primitive{acquire: func(ctx context.Context, size int64, wait time.Duration) (func() error, error) {
		if wait == blocking {
			_, err := q.Acquire(ctx, rquota.Cost("rate", size))
			return nil, err
		}
		d, err := q.Allow(ctx, rquota.Cost("rate", size))
		if err == nil && !d.Allowed {
			err = holdfast.ErrNotAcquired
		}
		return nil, err
	}}
}

// gaveUp reports whether err only says that a call was refused, or ran out of time.
func gaveUp(err error) bool {
	return errors.Is(err, holdfast.ErrNotAcquired) || errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled)
}
