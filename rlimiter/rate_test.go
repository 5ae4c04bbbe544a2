package rlimiter_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/rlimiter"
)

// Calls report a missing rate, and only the first TrySetRate sets one.
func TestRateIsSetOnce(t *testing.T) {
	t.Parallel()
	a, b := clienttest.Connect(t).RateLimiter(t.Name()), clienttest.Connect(t).RateLimiter(t.Name())
	ctx := t.Context()
	for _, err := range []error{
		a.Acquire(ctx, 1), a.TryAcquire(ctx, 1), a.Release(ctx, 1), a.UpdateRate(ctx, rlimiter.Overall, 1, time.Second),
	} {
		require.ErrorIs(t, err, holdfast.ErrInvalid)
		require.ErrorContains(t, err, "set a rate first")
	}
	_, err := a.Available(ctx)
	require.ErrorContains(t, err, "set a rate first")
	_, err = a.Config(ctx)
	require.ErrorContains(t, err, "set a rate first")
	there, err := a.Exists(ctx)
	require.NoError(t, err)
	require.False(t, there)

	set(t, a, 3, 1501*time.Microsecond, rlimiter.KeepAlive(time.Hour))
	again, err := b.TrySetRate(ctx, rlimiter.PerClient, 9, time.Second)
	require.NoError(t, err)
	require.False(t, again)
	c, err := b.Config(ctx)
	require.NoError(t, err)
	require.Equal(t, rlimiter.Config{Kind: rlimiter.Overall, Rate: 3, Interval: 2 * time.Millisecond, KeepAlive: time.Hour}, c)
	require.EqualValues(t, 3, available(t, b))
	there, err = a.Expire(ctx, time.Hour)
	require.NoError(t, err)
	require.True(t, there)

	was, err := b.Delete(ctx)
	require.NoError(t, err)
	require.True(t, was)
	was, err = a.Delete(ctx)
	require.NoError(t, err)
	require.False(t, was)
}

// A client that changes the rate can adjust only its own window, but the others follow the new rate too.
func TestRateOfEachClientIsChangedByAnother(t *testing.T) {
	t.Parallel()
	a, b := clienttest.Connect(t).RateLimiter(t.Name()), clienttest.Connect(t).RateLimiter(t.Name())
	ctx := t.Context()
	require.NoError(t, a.SetRate(ctx, rlimiter.PerClient, 10, time.Hour))
	require.NoError(t, b.Acquire(ctx, 3))
	require.NoError(t, b.Acquire(ctx, 3))
	for _, rate := range []int64{8, 20, 6, 9, 7} {
		require.NoError(t, a.UpdateRate(ctx, rlimiter.PerClient, rate, time.Hour))
		require.EqualValues(t, rate-6, available(t, b))
		require.EqualValues(t, rate, available(t, a))
	}
	require.NoError(t, b.Acquire(ctx, 1))
	require.ErrorIs(t, b.TryAcquire(ctx, 1), holdfast.ErrNotAcquired)
	require.NoError(t, a.UpdateRate(ctx, rlimiter.PerClient, 8, time.Hour))
	require.NoError(t, b.TryAcquire(ctx, 1))
}

// Earlier grants count against a lowered rate.
func TestUpdateKeepsTheWindow(t *testing.T) {
	t.Parallel()
	l := clienttest.Connect(t).RateLimiter(t.Name())
	ctx := t.Context()
	set(t, l, 5, time.Hour)
	require.NoError(t, l.Acquire(ctx, 4))
	require.NoError(t, l.UpdateRate(ctx, rlimiter.Overall, 2, time.Hour))
	require.Zero(t, available(t, l))
	require.ErrorIs(t, l.Acquire(ctx, 3), holdfast.ErrInvalid, "more than the rate is now")
	require.NoError(t, l.Release(ctx, 3))
	require.EqualValues(t, 1, available(t, l))
	require.NoError(t, l.UpdateRate(ctx, rlimiter.Overall, 10, time.Hour))
	require.EqualValues(t, 9, available(t, l))
	require.NoError(t, l.SetRate(ctx, rlimiter.Overall, 10, time.Hour))
	require.EqualValues(t, 10, available(t, l))
}

// The new rate applies immediately, and earlier grants still count.
func TestEnsureRateKeepsTheWindow(t *testing.T) {
	t.Parallel()
	l := clienttest.Connect(t).RateLimiter(t.Name())
	require.NoError(t, l.EnsureRate(t.Context(), rlimiter.Overall, 2, time.Hour))
	require.NoError(t, l.Acquire(t.Context(), 2))
	require.NoError(t, l.EnsureRate(t.Context(), rlimiter.Overall, 5, time.Hour))
	n, err := l.Available(t.Context())
	require.NoError(t, err)
	require.EqualValues(t, 3, n)
	require.ErrorContains(t, l.EnsureRate(t.Context(), rlimiter.Overall, 5, 1), "is a unit missing")
}

// A limiter with a default needs neither TrySetRate nor an extra command.
func TestDefaultRateNeedsNoSetup(t *testing.T) {
	t.Parallel()
	c, sent := counted(t)
	l := c.RateLimiter(t.Name(), rlimiter.Default(rlimiter.Overall, 2, time.Hour, rlimiter.KeepAlive(2*time.Hour)))
	require.NoError(t, l.Acquire(t.Context(), 1))
	sent.Reset()
	require.NoError(t, l.Acquire(t.Context(), 1))
	require.EqualValues(t, 1, sent.Total())
	require.ErrorIs(t, l.TryAcquire(t.Context(), 1), holdfast.ErrNotAcquired)
	config, err := l.Config(t.Context())
	require.NoError(t, err)
	require.Equal(t, rlimiter.Config{Kind: rlimiter.Overall, Rate: 2, Interval: time.Hour, KeepAlive: 2 * time.Hour}, config)

	require.NoError(t, l.EnsureRate(t.Context(), rlimiter.Overall, 3, time.Hour))
	require.NoError(t, l.TryAcquire(t.Context(), 1), "what was set stays")
	require.ErrorIs(t, c.RateLimiter(t.Name()+"bad", rlimiter.Default(rlimiter.Overall, 0, time.Hour)).Acquire(t.Context(), 1), holdfast.ErrInvalid)
}

// A limiter expires, and its rate is set again while the window still exists. The window's old expiry
// must not remove the later grants.
func TestRateSetAgainKeepsLaterGrants(t *testing.T) {
	t.Parallel()
	const interval = time.Hour
	l, ctx := clienttest.Connect(t).RateLimiter(t.Name()), t.Context()
	set(t, l, 10, interval)
	require.NoError(t, l.Acquire(ctx, 1))
	_, err := l.Expire(ctx, time.Millisecond)
	require.NoError(t, err)
	redistest.Eventually(t, func() bool {
		there, err := l.Exists(ctx)
		return err == nil && !there
	}, "the limiter goes")
	set(t, l, 10, interval)
	require.NoError(t, l.Acquire(ctx, 1))
	require.Equal(t, time.Duration(-1), redistest.For(t).Client(t).PTTL(ctx, "{"+t.Name()+"}:permits").Val())
}

func TestConfigOfAnotherValueIsInvalid(t *testing.T) {
	t.Parallel()
	c, rdb := clienttest.Connect(t), redistest.For(t).Client(t)
	for _, put := range [][]any{{"set", "text", "x"}, {"hset", "lock", "owner", 1}, {"hset", "hash", "rate", "many", "interval", "long"}} {
		require.NoError(t, rdb.Do(t.Context(), put...).Err())
		_, err := c.RateLimiter(put[1].(string)).Config(t.Context())
		require.ErrorIs(t, err, holdfast.ErrInvalid, put)
	}
}
