// Package permittest gives latches, rate limiters and semaphores one interface, for their contract suite. The suite
// checks state and order in test/primitives, and time in integration/simulation/primitives. Only tests import it.
package permittest

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/rlatch"
	"github.com/holdfast-go/holdfast/rlimiter"
	"github.com/holdfast-go/holdfast/rsemaphore"
)

// Interval is the interval of a limiter. No grant leaves the window during a test.
const Interval = 100 * time.Hour

// Call is a call of a primitive, without its result.
type Call = func(context.Context) error

// Gate is a primitive of some size, as one client uses it. It blocks its callers while it is full.
type Gate struct {
	// Create stores the size. A latch is full afterwards, and the others are empty.
	Create Call
	// Wait blocks until it can pass, and takes one permit if the kind has permits.
	Wait Call
	// Try is like Wait, but takes options and doesn't block by default.
	Try func(context.Context, ...rlatch.Option) error
	// Release counts down, or releases a permit that this Gate has taken.
	Release Call
	// Delete deletes the primitive.
	Delete Call
	// Taken returns the count of a latch, or how many permits are in use.
	Taken func(context.Context) (int64, error)
	// Others are the remaining calls that read or change the key.
	Others []Call
}

// Kind is a kind of primitive.
type Kind struct {
	Name string
	// New returns the Gate of a name. It sends nothing.
	New func(c *holdfast.Client, name string, size int64) Gate
	// HasPermits is set if a caller that passes takes a permit, and waiting clients form a queue.
	HasPermits bool
	// HasLeases is set if Try accepts a lease.
	HasLeases bool
	// BadValue is how errors describe a key of the right type with the wrong content.
	BadValue string
}

// Kinds are all kinds.
var Kinds = []Kind{
	{Name: "latch", New: latch, BadValue: "a string that is not a count"},
	{Name: "limiter", New: limiter, HasPermits: true, BadValue: "a hash that is not a rate limiter"},
	{Name: "semaphore", New: semaphore, HasPermits: true, BadValue: "a string that is not a number"},
	{Name: "expirable", New: expirable, HasPermits: true, HasLeases: true, BadValue: "a string that is not a number"},
}

// WithPermits are the kinds that have permits.
var WithPermits = Kinds[1:]

// Full creates a primitive that blocks its callers until the returned Gate releases.
func (k Kind) Full(tb testing.TB, c *holdfast.Client, name string, size int64) Gate {
	tb.Helper()
	g := k.New(c, name, size)
	require.NoError(tb, g.Create(tb.Context()))
	for i := int64(0); k.HasPermits && i < size; i++ {
		require.NoError(tb, g.Try(tb.Context()))
	}
	return g
}

// Count returns the result of Taken, which must succeed.
func (g Gate) Count(tb testing.TB) int {
	tb.Helper()
	n, err := g.Taken(tb.Context())
	require.NoError(tb, err)
	return int(n)
}

// Calls returns every call of the Gate.
func (g Gate) Calls() []Call {
	try := func(ctx context.Context) error { return g.Try(ctx) }
	return append([]Call{g.Create, g.Wait, try, g.Release, g.Delete, call(g.Taken)}, g.Others...)
}

// Start makes a call in the background, and returns the channel of its result.
func Start(ctx context.Context, f Call) <-chan error {
	done := make(chan error, 1)
	go func() { done <- f(ctx) }()
	return done
}

func errOf[T any](_ T, err error) error { return err }

func call[T any](f func(context.Context) (T, error)) Call {
	return func(ctx context.Context) error { return errOf(f(ctx)) }
}

func callWith[A, T any](f func(context.Context, A) (T, error), arg A) Call {
	return func(ctx context.Context) error { return errOf(f(ctx, arg)) }
}

func one(f func(context.Context, int64) error) Call {
	return func(ctx context.Context) error { return f(ctx, 1) }
}

func taken(size int64, available func(context.Context) (int64, error)) func(context.Context) (int64, error) {
	return func(ctx context.Context) (int64, error) {
		free, err := available(ctx)
		return size - free, err
	}
}

func latch(c *holdfast.Client, name string, size int64) Gate {
	l := c.Latch(name)
	return Gate{
		Create: callWith(l.TrySetCount, size), Wait: l.Await, Try: l.TryAwait, Release: l.CountDown,
		Delete: call(l.Delete), Taken: l.Count,
	}
}

func limiter(c *holdfast.Client, name string, size int64) Gate {
	l := c.RateLimiter(name)
	return Gate{
		Create: func(ctx context.Context) error { return errOf(l.TrySetRate(ctx, rlimiter.Overall, size, Interval)) },
		Try:    func(ctx context.Context, opts ...rlimiter.Option) error { return l.TryAcquire(ctx, 1, opts...) },
		Wait:   one(l.Acquire), Release: one(l.Release), Delete: call(l.Delete), Taken: taken(size, l.Available),
		Others: []Call{
			callWith(l.Expire, time.Hour), callWith(l.Allow, 1),
			func(ctx context.Context) error { return l.SetRate(ctx, rlimiter.Overall, size, Interval) },
			func(ctx context.Context) error { return l.UpdateRate(ctx, rlimiter.Overall, size, Interval) },
		},
	}
}

func semaphore(c *holdfast.Client, name string, size int64) Gate {
	s := c.Semaphore(name)
	return Gate{
		Create: callWith(s.TrySetPermits, size),
		Try:    func(ctx context.Context, opts ...rsemaphore.Option) error { return s.TryAcquire(ctx, 1, opts...) },
		Wait:   one(s.Acquire), Release: one(s.Release), Delete: call(s.Delete), Taken: taken(size, s.Available),
		Others: []Call{one(s.AddPermits), call(s.Drain), callWith(s.Expire, time.Hour), callWith(s.ReleaseIfExists, 1)},
	}
}

func expirable(c *holdfast.Client, name string, size int64) Gate {
	e := c.ExpirableSemaphore(name)
	held := make(chan *rsemaphore.Permit, 100)
	keep := func(p *rsemaphore.Permit, err error) error {
		if err == nil {
			held <- p
		}
		return err
	}
	return Gate{
		Create: callWith(e.TrySetPermits, size),
		Wait:   func(ctx context.Context) error { return keep(e.Acquire(ctx)) },
		Try:    func(ctx context.Context, opts ...rsemaphore.Option) error { return keep(e.TryAcquire(ctx, opts...)) },
		Release: func(ctx context.Context) error {
			select {
			case p := <-held:
				return p.Release(ctx)
			default:
				return e.Release(ctx, strings.Repeat("0", 32))
			}
		},
		Delete: call(e.Delete), Taken: taken(size, e.Available),
		Others: []Call{one(e.AddPermits), one(e.SetPermits), call(e.Permits), callWith(e.Expire, time.Hour)},
	}
}
