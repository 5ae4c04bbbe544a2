package rlimiter_test

import (
	"math"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/rlimiter"
)

// counted returns a client and the count of its commands. It doesn't repeat one whose reply is slow.
func counted(t testing.TB) (*holdfast.Client, *redistest.CommandCounter) {
	t.Helper()
	rdb, sent := redistest.For(t).Client(t, noRetries), &redistest.CommandCounter{}
	rdb.AddHook(sent)
	return clienttest.New(t, rdb), sent
}

// noRetries makes go-redis send each command once, and wait for its reply.
func noRetries(o *redis.Options) {
	o.MaxRetries, o.ReadTimeout, o.ContextTimeoutEnabled = -1, redistest.Hang, false
}

func set(t testing.TB, l *rlimiter.Limiter, n int64, per time.Duration, opts ...rlimiter.RateOption) {
	t.Helper()
	ok, err := l.TrySetRate(t.Context(), rlimiter.Overall, n, per, opts...)
	require.NoError(t, err)
	require.True(t, ok)
}

func available(t testing.TB, l *rlimiter.Limiter) int64 {
	t.Helper()
	n, err := l.Available(t.Context())
	require.NoError(t, err)
	return n
}

// remaining returns the wait that a NotAcquiredError reports.
func remaining(t testing.TB, err error) time.Duration {
	t.Helper()
	require.ErrorIs(t, err, holdfast.ErrNotAcquired)
	var refused *holdfast.NotAcquiredError
	require.ErrorAs(t, err, &refused)
	return refused.Remaining
}

// Permits do not accumulate while the limiter is idle.
func TestNoDriftAfterIdle(t *testing.T) {
	t.Parallel()
	l := clienttest.Connect(t).RateLimiter(t.Name())
	set(t, l, 5, time.Hour)
	for range 3 {
		require.EqualValues(t, 5, available(t, l))
		require.NoError(t, l.TryAcquire(t.Context(), 5))
		require.ErrorIs(t, l.TryAcquire(t.Context(), 1), holdfast.ErrNotAcquired)
		setBack(t, t.Name(), -10*time.Hour)
	}
}

func TestPerClientWindowsAreSeparate(t *testing.T) {
	t.Parallel()
	a, b := clienttest.Connect(t).RateLimiter(t.Name()), clienttest.Connect(t).RateLimiter(t.Name())
	ctx := t.Context()
	require.NoError(t, a.SetRate(ctx, rlimiter.PerClient, 2, time.Hour))
	for _, l := range []*rlimiter.Limiter{a, b} {
		require.NoError(t, l.Acquire(ctx, 2))
		require.ErrorIs(t, l.TryAcquire(ctx, 1), holdfast.ErrNotAcquired)
	}
	require.NoError(t, a.Release(ctx, 2))
	require.EqualValues(t, 2, available(t, a))
	require.Zero(t, available(t, b))
}

// Releases of hundreds of grants work, and so do numbers beyond 32 bits.
func TestLargeCountsAreExact(t *testing.T) {
	t.Parallel()
	l := clienttest.Connect(t).RateLimiter(t.Name())
	ctx := t.Context()
	set(t, l, 350, time.Hour)
	fill(t, t.Name(), 350, 1, 0)
	require.ErrorIs(t, l.TryAcquire(ctx, 340), holdfast.ErrNotAcquired)
	require.NoError(t, l.Release(ctx, 345))
	require.EqualValues(t, 345, available(t, l))
	require.Len(t, rlimiter.Grants(t, t.Name()), 5)

	require.NoError(t, l.SetRate(ctx, rlimiter.Overall, 1<<53, time.Hour))
	require.NoError(t, l.Acquire(ctx, 1<<32-1))
	require.EqualValues(t, 1<<53-1<<32+1, available(t, l))
	require.NoError(t, l.Release(ctx, 70000))
	require.EqualValues(t, 1<<32-1-70000, rlimiter.Grants(t, t.Name())[0].N)
}

func TestBadInputIsRejected(t *testing.T) {
	t.Parallel()
	c := clienttest.Connect(t)
	ctx := t.Context()
	l := c.RateLimiter(t.Name())
	set(t, l, 5, time.Hour)
	for _, n := range []int64{0, -1, math.MinInt64, 6, 1 << 32, math.MaxInt64} {
		require.ErrorIs(t, l.Acquire(ctx, n), holdfast.ErrInvalid, n)
		require.ErrorIs(t, l.TryAcquire(ctx, n, rlimiter.Wait(time.Hour)), holdfast.ErrInvalid, n)
		if n != 6 {
			require.ErrorIs(t, l.Release(ctx, n), holdfast.ErrInvalid, n)
		}
	}
	for _, bad := range []struct {
		k    rlimiter.Kind
		n    int64
		per  time.Duration
		opts []rlimiter.RateOption
	}{
		{2, 1, time.Second, nil},
		{-1, 1, time.Second, nil},
		{rlimiter.Overall, 0, time.Second, nil},
		{rlimiter.Overall, -1, time.Second, nil},
		{rlimiter.Overall, 1<<53 + 1, time.Second, nil},
		{rlimiter.Overall, 1, 0, nil},
		{rlimiter.Overall, 1, -time.Second, nil},
		{rlimiter.Overall, 1, 5, nil}, // a unit is missing
		{rlimiter.Overall, 1, time.Second, []rlimiter.RateOption{rlimiter.KeepAlive(-1)}},
	} {
		_, err := l.TrySetRate(ctx, bad.k, bad.n, bad.per, bad.opts...)
		require.ErrorIs(t, err, holdfast.ErrInvalid)
		require.ErrorIs(t, l.SetRate(ctx, bad.k, bad.n, bad.per, bad.opts...), holdfast.ErrInvalid)
		require.ErrorIs(t, l.UpdateRate(ctx, bad.k, bad.n, bad.per, bad.opts...), holdfast.ErrInvalid)
	}
	for _, d := range []time.Duration{0, -1} {
		_, err := l.Expire(ctx, d)
		require.ErrorIs(t, err, holdfast.ErrInvalid)
	}
	require.EqualValues(t, 5, available(t, l), "nothing was taken")

	// Durations too long for Redis are capped.
	require.NoError(t, l.SetRate(ctx, rlimiter.Overall, 1, math.MaxInt64, nil, rlimiter.KeepAlive(math.MaxInt64)))
	require.NoError(t, l.Acquire(ctx, 1))
	require.Greater(t, remaining(t, l.TryAcquire(ctx, 1, rlimiter.Wait(50*365*24*time.Hour))), 90*365*24*time.Hour)
	require.NoError(t, l.SetRate(ctx, rlimiter.Overall, 1<<53, time.Millisecond))
	_, err := c.RateLimiter("a{").Exists(ctx)
	require.ErrorIs(t, err, holdfast.ErrInvalid)
}
