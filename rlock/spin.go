package rlock

import (
	"math"
	"math/rand/v2"
	"time"

	"github.com/holdfast-go/holdfast/internal/core"
	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/lock"
)

// SpinLock is the re-entrant lock without pub/sub: Redisson's getSpinLock, on the keys of
// Lock. Nobody subscribes, and Unlock publishes nothing. A waiter sleeps for as long as its
// Backoff says, and asks again. It asks earlier if the holder's lease runs out, or if the
// holder was of the same client.
//
// That costs Redis no subscriptions, and a steady trickle of commands for each client that
// waits: of the goroutines of one client that want a name only one asks.
//
// A Lock of the same name excludes this one, and the other way round. But a Lock that waits
// isn't told when a SpinLock is released. It notices when the holder's lease would have run out,
// or by polling (holdfast.WithPollFallback). Use one kind for a name.
type SpinLock struct{ single }

// NewSpinLock makes a lock on a client's services. Users call Client.SpinLock.
func NewSpinLock(s *core.Services, name string, b Backoff, opts ...LockOption) *SpinLock {
	if errs.IsNil(b) {
		b = ExponentialBackoff{}
	}
	l := &SpinLock{newSingle(s, spinKind(b), name, opts)}
	if ours, ok := b.(interface{ check() error }); ok {
		l.lock.Object().SetInvalid(ours.check())
	}
	return l
}

// spinKind is the lock without a channel.
func spinKind(b Backoff) *lock.Kind {
	k := *plainKind
	k.ID = "spin"
	k.Channel = func(string) string { return "" }
	k.Backoff = b.Delay
	return &k
}

// Backoff says how long a waiter of a SpinLock sleeps before it asks again.
// Implementations are called from any goroutine.
type Backoff interface {
	// Delay returns the pause after so many refusals of one wait: 1 after the first.
	// Anything below a millisecond counts as one.
	Delay(attempt int) time.Duration
}

// ExponentialBackoff sleeps longer after each refusal, between half of the time
// and the whole, by chance, so that waiters don't come all at once. The zero value
// has Redisson's numbers.
type ExponentialBackoff struct {
	// Initial is the first pause. Zero: 1 ms.
	Initial time.Duration
	// Max is the longest pause. Zero: 128 ms, or Initial if that is more.
	Max time.Duration
	// Multiplier is how much longer each pause is than the one before. Zero: 2;
	// otherwise at least 1.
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
	// In floating point, which overflows to infinity instead of turning negative.
	if f := float64(b.Initial) * math.Pow(b.Multiplier, float64(max(attempt, 1)-1)); f < float64(b.Max) {
		d = time.Duration(f)
	}
	return d - rand.N(d/2+1)
}

func (b ExponentialBackoff) check() error {
	switch {
	case b.Initial < 0, b.Max < 0:
		return errs.Invalid("backoff from %v to %v: delays must not be negative; omit a field to get its default", b.Initial, b.Max)
	case b.Multiplier != 0 && !(b.Multiplier >= 1):
		return errs.Invalid("backoff with multiplier %v: it must be at least 1; omit it to get the default of 2", b.Multiplier)
	}
	return nil
}

// ConstantBackoff sleeps equally long after each refusal:
//
//	client.SpinLock(name, rlock.ConstantBackoff(50*time.Millisecond))
//
// It must be positive: ErrInvalid from the lock's first call.
type ConstantBackoff time.Duration

// Delay implements Backoff.
func (b ConstantBackoff) Delay(int) time.Duration { return time.Duration(b) }

func (b ConstantBackoff) check() error {
	if b <= 0 {
		return errs.Invalid("constant backoff of %v: retrying without a delay would keep Redis busy; use 1ms or more", time.Duration(b))
	}
	return nil
}
