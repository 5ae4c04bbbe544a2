//go:build verify

package outages

import (
	"context"
	"errors"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/rlimiter"
)

// number is a counter that clients share.
type number struct {
	// set overwrites it with n, and look reads it.
	set  func(ctx context.Context, c *holdfast.Client, name string, n int64) error
	look func(ctx context.Context, c *holdfast.Client, name string) (int64, error)
}

var (
	permitsLeft = number{
		set: func(ctx context.Context, c *holdfast.Client, name string, n int64) error {
			s := c.Semaphore(name)
			_, err := s.Delete(ctx)
			return errors.Join(err, s.AddPermits(ctx, n))
		},
		look: func(ctx context.Context, c *holdfast.Client, name string) (int64, error) {
			return c.Semaphore(name).Available(ctx)
		},
	}
	expiringPermits = number{
		set: func(ctx context.Context, c *holdfast.Client, name string, n int64) error {
			return c.ExpirableSemaphore(name).SetPermits(ctx, n)
		},
		look: func(ctx context.Context, c *holdfast.Client, name string) (int64, error) {
			return c.ExpirableSemaphore(name).Permits(ctx)
		},
	}
	count = number{
		set: func(ctx context.Context, c *holdfast.Client, name string, n int64) error {
			l := c.Latch(name)
			_, err := l.Delete(ctx)
			_, err2 := l.TrySetCount(ctx, n)
			return errors.Join(err, err2)
		},
		look: func(ctx context.Context, c *holdfast.Client, name string) (int64, error) {
			return c.Latch(name).Count(ctx)
		},
	}
	rate = number{
		set: setRate,
		look: func(ctx context.Context, c *holdfast.Client, name string) (int64, error) {
			l := c.RateLimiter(name)
			if set, err := l.Exists(ctx); err != nil || !set {
				return 0, err
			}
			cfg, err := l.Config(ctx)
			return cfg.Rate, err
		},
	}
	grantsLeft = number{
		set: setRate,
		look: func(ctx context.Context, c *holdfast.Client, name string) (int64, error) {
			return c.RateLimiter(name).Available(ctx)
		},
	}
)

// setRate sets a rate whose window no trial outlives.
func setRate(ctx context.Context, c *holdfast.Client, name string, n int64) error {
	return c.RateLimiter(name).SetRate(ctx, rlimiter.Overall, n, time.Hour)
}

// effect is the possible effect of a call that returned an error.
type effect int

const (
	// ends means that it ran within the command timeout, or never runs.
	ends effect = iota
	// undone means that it acquired nothing, or releases it in the background.
	undone
	// goesOn means that it continues in the background, and runs at most once.
	goesOn
)

// change is a call that an outage interrupts. It changes a counter from one value to another, once.
type change struct {
	name     string
	of       number
	from, to int64
	fate     effect
	call     func(ctx context.Context, c *holdfast.Client, name string) error
}

var changes = []change{
	{"semaphore: Acquire", permitsLeft, 10, 9, undone, acquirePermit},
	{"semaphore: Acquire, given up", permitsLeft, 10, 9, undone, timedOut(acquirePermit)},
	{"semaphore: TryAcquire", permitsLeft, 10, 9, undone, func(ctx context.Context, c *holdfast.Client, name string) error {
		return c.Semaphore(name).TryAcquire(ctx, 1)
	}},
	{"semaphore: Release", permitsLeft, 10, 11, goesOn, func(ctx context.Context, c *holdfast.Client, name string) error {
		return c.Semaphore(name).Release(ctx, 1)
	}},
	{"semaphore: AddPermits", permitsLeft, 10, 15, ends, func(ctx context.Context, c *holdfast.Client, name string) error {
		return c.Semaphore(name).AddPermits(ctx, 5)
	}},
	{"semaphore: Drain", permitsLeft, 10, 0, ends, func(ctx context.Context, c *holdfast.Client, name string) error {
		_, err := c.Semaphore(name).Drain(ctx)
		return err
	}},
	{"semaphore: Delete", permitsLeft, 10, 0, ends, func(ctx context.Context, c *holdfast.Client, name string) error {
		_, err := c.Semaphore(name).Delete(ctx)
		return err
	}},
	{"expiring permits: AddPermits", expiringPermits, 10, 15, ends, func(ctx context.Context, c *holdfast.Client, name string) error {
		return c.ExpirableSemaphore(name).AddPermits(ctx, 5)
	}},
	{"expiring permits: SetPermits", expiringPermits, 10, 5, ends, func(ctx context.Context, c *holdfast.Client, name string) error {
		return c.ExpirableSemaphore(name).SetPermits(ctx, 5)
	}},
	{"expiring permits: Delete", expiringPermits, 10, 0, ends, func(ctx context.Context, c *holdfast.Client, name string) error {
		_, err := c.ExpirableSemaphore(name).Delete(ctx)
		return err
	}},
	{"latch: CountDown", count, 10, 9, goesOn, func(ctx context.Context, c *holdfast.Client, name string) error {
		return c.Latch(name).CountDown(ctx)
	}},
	{"latch: TrySetCount", count, 0, 10, ends, func(ctx context.Context, c *holdfast.Client, name string) error {
		_, err := c.Latch(name).TrySetCount(ctx, 10)
		return err
	}},
	{"latch: Delete", count, 10, 0, ends, func(ctx context.Context, c *holdfast.Client, name string) error {
		_, err := c.Latch(name).Delete(ctx)
		return err
	}},
	{"limiter: Acquire", grantsLeft, 10, 9, undone, acquireGrant},
	{"limiter: Acquire, given up", grantsLeft, 10, 9, undone, timedOut(acquireGrant)},
	{"limiter: TryAcquire", grantsLeft, 10, 9, undone, func(ctx context.Context, c *holdfast.Client, name string) error {
		return c.RateLimiter(name).TryAcquire(ctx, 1)
	}},
	{"limiter: SetRate", rate, 10, 5, ends, func(ctx context.Context, c *holdfast.Client, name string) error {
		return setRate(ctx, c, name, 5)
	}},
	{"limiter: UpdateRate", rate, 10, 5, ends, func(ctx context.Context, c *holdfast.Client, name string) error {
		return c.RateLimiter(name).UpdateRate(ctx, rlimiter.Overall, 5, time.Hour)
	}},
	{"limiter: Delete", rate, 10, 0, ends, func(ctx context.Context, c *holdfast.Client, name string) error {
		_, err := c.RateLimiter(name).Delete(ctx)
		return err
	}},
}

func acquirePermit(ctx context.Context, c *holdfast.Client, name string) error {
	return c.Semaphore(name).Acquire(ctx, 1)
}

func acquireGrant(ctx context.Context, c *holdfast.Client, name string) error {
	return c.RateLimiter(name).Acquire(ctx, 1)
}

// timedOut is a call whose context times out after a second.
func timedOut(f func(context.Context, *holdfast.Client, string) error) func(context.Context, *holdfast.Client, string) error {
	return func(ctx context.Context, c *holdfast.Client, name string) error {
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		return f(ctx, c, name)
	}
}
