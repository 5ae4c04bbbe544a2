package rlock

import (
	"math"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/engine/lock"
)

// SpinLock is a reentrant lock that polls instead of using pub/sub. It is compatible with Redisson's
// getSpinLock and uses the same keys as [Lock]. A waiter sleeps for the delay that its [Backoff]
// returns, and then retries. It retries earlier if the holder's lease expires, or if a holder in the
// same client releases the lock.
//
// A SpinLock needs no subscriptions, and Unlock publishes nothing. In exchange, each waiting client
// sends a steady stream of commands. If several goroutines of a client wait for the same name, only
// one of them polls.
//
// Use only one kind of lock per name. A Lock and a SpinLock with the same name exclude each other, but
// a waiting Lock isn't notified when the SpinLock is released. It notices only when the holder's lease
// would have expired, or at its next poll (see holdfast.WithPollFallback).
type SpinLock struct{ single }

// SpinLock creates a SpinLock.
func (f Factory) SpinLock(name string, b Backoff, opts ...CreateOption) *SpinLock {
	if errs.IsNil(b) {
		b = ExponentialBackoff{}
	}
	l := &SpinLock{newSingle(f.Services, spinKind(b), name, opts)}
	if builtin, ok := b.(interface{ check() error }); ok {
		l.lock.Object().SetInvalid(builtin.check())
	}
	return l
}

// spinKind describes a SpinLock.
func spinKind(b Backoff) *lock.Kind {
	k := *plainKind
	k.ID = "spin"
	k.Channel = func(string) string { return "" }
	k.Backoff = b.Delay
	return &k
}

// Backoff determines how long a waiter of a SpinLock sleeps between attempts. Implementations must be
// safe for concurrent use.
type Backoff interface {
	// Delay returns how long to sleep after a failed attempt. The attempts of each wait are numbered
	// from 1, and the count restarts when the lock has passed to another holder. A result below one
	// millisecond counts as one millisecond.
	Delay(attempt int) time.Duration
}

// ExponentialBackoff increases the delay after each attempt. It adds jitter so that waiters don't
// retry together: the actual delay is random, between 50% and 100% of the computed one. The zero value
// uses Redisson's defaults.
type ExponentialBackoff struct {
	// Initial is the first delay. Zero means 1 ms.
	Initial time.Duration
	// Max is the longest delay. Zero means 128 ms or Initial, whichever is longer.
	Max time.Duration
	// Multiplier is the factor by which the delay grows. Zero means 2. Any other value must be at least 1.
	Multiplier float64
}

// Delay implements Backoff.
func (b ExponentialBackoff) Delay(attempt int) time.Duration {
	if b.Initial <= 0 {
		b.Initial = time.Millisecond
	}
	if b.Max <= 0 {
		b.Max = max(128*time.Millisecond, b.Initial)
	}
	if !(b.Multiplier >= 1) { // NaN too
		b.Multiplier = 2
	}
	d := b.Max
	// Use floating point, which overflows to infinity instead of turning negative.
	if f := float64(b.Initial) * math.Pow(b.Multiplier, float64(max(attempt, 1)-1)); f < float64(b.Max) {
		d = time.Duration(f)
	}
	return task.Jitter(d)
}

func (b ExponentialBackoff) check() error {
	switch {
	case b.Initial < 0, b.Max < 0:
		return errs.Invalid("backoff from %v to %v: delays must not be negative; omit a field to get its default",
			b.Initial, b.Max)
	case b.Multiplier != 0 && !(b.Multiplier >= 1):
		return errs.Invalid("backoff with multiplier %v: it must be at least 1; omit it to get the default of 2", b.Multiplier)
	}
	return nil
}

// ConstantBackoff uses the same delay after every attempt:
//
//	client.SpinLock(name, rlock.ConstantBackoff(50*time.Millisecond))
//
// The delay must be positive. Otherwise the lock's methods return ErrInvalid.
type ConstantBackoff time.Duration

// Delay implements Backoff.
func (b ConstantBackoff) Delay(int) time.Duration { return time.Duration(b) }

func (b ConstantBackoff) check() error {
	if b <= 0 {
		return errs.Invalid("constant backoff of %v: retrying without a delay would keep Redis busy; use 1ms or more",
			time.Duration(b))
	}
	return nil
}
