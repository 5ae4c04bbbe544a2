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

// setByOthers sets a rate directly, as a client without this package's validation could.
func setByOthers(t testing.TB, name string, rate int, interval, keepAlive time.Duration) {
	t.Helper()
	rdb := redistest.For(t).Client(t)
	require.NoError(t, rdb.HSet(t.Context(), name, "rate", rate, "interval", interval.Milliseconds(),
		"keepAliveTime", keepAlive.Milliseconds(), "type", 0).Err())
	require.NoError(t, rdb.PExpire(t.Context(), name, keepAlive).Err())
}

// A limiter that expired within its interval would forget its grants, and grant the whole rate again
// once it was set again.
func TestShortKeepAliveCannotExceedTheRate(t *testing.T) {
	t.Parallel()
	l, rdb := clienttest.Connect(t).RateLimiter(t.Name()), redistest.For(t).Client(t)
	ctx := t.Context()
	const interval, short = time.Hour, 10 * time.Minute

	opt := rlimiter.KeepAlive(short)
	_, err := l.TrySetRate(ctx, rlimiter.Overall, 2, interval, opt)
	for _, err := range []error{err, l.SetRate(ctx, rlimiter.Overall, 2, interval, opt), l.UpdateRate(ctx, rlimiter.Overall, 2, interval, opt)} {
		require.ErrorIs(t, err, holdfast.ErrInvalid)
		require.ErrorContains(t, err, "keep alive 10m0s is shorter than the interval 1h0m0s")
	}

	setByOthers(t, t.Name(), 2, interval, short)
	require.NoError(t, l.Acquire(ctx, 1))
	keys := []string{t.Name(), "{" + t.Name() + "}:value", "{" + t.Name() + "}:permits"}
	for _, key := range keys {
		require.GreaterOrEqual(t, rdb.PTTL(ctx, key).Val(), interval-redistest.Hang, "%s expires before its grants have left the window", key)
	}
	// Other clients can still give it a short TTL, and set it again after it expires.
	require.NoError(t, rdb.PExpire(ctx, t.Name(), short).Err())
	require.NoError(t, l.TryAcquire(ctx, 1))
	require.NoError(t, rdb.Del(ctx, t.Name()).Err())
	setByOthers(t, t.Name(), 2, interval, short)
	require.ErrorIs(t, l.TryAcquire(ctx, 1), holdfast.ErrNotAcquired)
	require.NoError(t, rdb.Del(ctx, t.Name()).Err())
	set(t, l, 3, interval)
	require.EqualValues(t, 1, available(t, l), "what was granted counts")
}

// An unsuccessful attempt also refreshes the expiry.
func TestBusyAttemptRefreshesKeepAlive(t *testing.T) {
	t.Parallel()
	l, rdb := clienttest.Connect(t).RateLimiter(t.Name()), redistest.For(t).Client(t)
	ctx := t.Context()
	set(t, l, 1, 10*time.Minute, rlimiter.KeepAlive(time.Hour))
	require.NoError(t, l.Acquire(ctx, 1))
	keys := []string{t.Name(), "{" + t.Name() + "}:value", "{" + t.Name() + "}:permits"}
	for _, key := range keys {
		require.NoError(t, rdb.PExpire(ctx, key, 10*time.Minute).Err())
	}
	require.ErrorIs(t, l.TryAcquire(ctx, 1), holdfast.ErrNotAcquired)
	for _, key := range keys {
		require.Greater(t, rdb.PTTL(ctx, key).Val(), 50*time.Minute, key)
	}
}

func TestWindowOfAClientExpiresAfterItsGrants(t *testing.T) {
	t.Parallel()
	ctx, c, rdb := t.Context(), clienttest.Connect(t), redistest.For(t).Client(t)
	l := c.RateLimiter(t.Name())
	requireTTL := func(after string, err error, interval time.Duration) {
		t.Helper()
		require.NoError(t, err, after)
		for _, label := range []string{"value", "permits"} {
			ttl := rdb.PTTL(ctx, "{"+t.Name()+"}:"+label+":"+c.ID()).Val()
			require.Greater(t, ttl, interval, "%s after %s", label, after)
			require.LessOrEqual(t, ttl, interval+time.Minute, "%s after %s", label, after)
		}
		require.Negative(t, rdb.PTTL(ctx, t.Name()).Val(), "the rate stays")
	}
	require.NoError(t, l.SetRate(ctx, rlimiter.PerClient, 3, time.Hour))
	requireTTL("Acquire", l.Acquire(ctx, 3), time.Hour)
	requireTTL("Release", l.Release(ctx, 1), time.Hour)
	requireTTL("UpdateRate", l.UpdateRate(ctx, rlimiter.PerClient, 3, 2*time.Hour), 2*time.Hour)
	_, err := l.Allow(ctx, 3)
	requireTTL("a refusal", err, 2*time.Hour)
}
