package rlimiter_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/rlimiter"
)

// setBack moves the grants d into the future, as if the server's clock had been set back. A negative d ages them.
func setBack(t testing.TB, name string, d time.Duration) {
	t.Helper()
	rdb := redistest.For(t).Client(t)
	key := "{" + name + "}:permits"
	grants, err := rdb.ZRangeWithScores(t.Context(), key, 0, -1).Result()
	require.NoError(t, err)
	for i := range grants {
		grants[i].Score += float64(d.Milliseconds())
	}
	require.NoError(t, rdb.ZAddArgs(t.Context(), key, redis.ZAddArgs{XX: true, Members: grants}).Err())
}

// After the server's clock is set back, grants appear to be in the future. They must not stay in the
// window for that much longer.
func TestGrantsExpireAfterClockIsSetBack(t *testing.T) {
	t.Parallel()
	redistest.For(t)
	for _, grants := range []int64{3, 2000} {
		for _, each := range []int64{1, 4} {
			t.Run(fmt.Sprint(grants, " grants of ", each), func(t *testing.T) {
				l := clienttest.Connect(t).RateLimiter(t.Name())
				ctx := t.Context()
				const interval = time.Hour
				set(t, l, grants*each, interval)
				fill(t, t.Name(), grants, each, 0)
				require.ErrorIs(t, l.TryAcquire(ctx, 1), holdfast.ErrNotAcquired)
				setBack(t, t.Name(), 24*time.Hour)
				due := remaining(t, l.TryAcquire(ctx, 1))
				require.LessOrEqual(t, due, interval+time.Millisecond)
				require.Zero(t, available(t, l), "what was granted still counts")
				setBack(t, t.Name(), -interval-time.Millisecond)
				require.NoError(t, l.TryAcquire(ctx, grants*each))
			})
		}
	}
}

// A Java client whose clock is slightly ahead dates its grants in the future. They are left unchanged,
// because by that clock they leave the window on time.
func TestSmallClockSkewIsTolerated(t *testing.T) {
	t.Parallel()
	l := clienttest.Connect(t).RateLimiter(t.Name())
	const interval = time.Hour
	set(t, l, 1, interval)
	require.NoError(t, l.Acquire(t.Context(), 1))
	setBack(t, t.Name(), 900*time.Millisecond)
	before := rlimiter.Grants(t, t.Name())
	require.ErrorIs(t, l.TryAcquire(t.Context(), 1), holdfast.ErrNotAcquired)
	require.Equal(t, before, rlimiter.Grants(t, t.Name()))
}
