package rsemaphore_test

import (
	"context"
	"errors"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/rsemaphore"
)

// members returns the size of the sorted set of permits, including expired ones.
func members(t testing.TB, name string) int64 {
	t.Helper()
	n, err := redistest.For(t).Client(t).ZCard(context.Background(), "{"+name+"}:timeout").Result()
	require.NoError(t, err)
	return n
}

func acquired(t testing.TB, e *rsemaphore.Expirable) int64 {
	t.Helper()
	n, err := e.Acquired(context.Background())
	require.NoError(t, err)
	return n
}

func TestExpirableAcquiresAndReleases(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	e := clienttest.Connect(t).ExpirableSemaphore(t.Name())
	other := clienttest.Connect(t).ExpirableSemaphore(t.Name())
	total := func() int64 {
		n, err := e.Permits(ctx)
		require.NoError(t, err)
		return n
	}
	require.Zero(t, total())
	set(t, e, 3)
	ok, err := other.TrySetPermits(ctx, 9)
	require.NoError(t, err)
	require.False(t, ok)

	p, err := e.Acquire(ctx)
	require.NoError(t, err)
	require.Len(t, p.ID(), 32)
	require.Equal(t, t.Name(), p.Name())
	ps, err := other.AcquireN(ctx, 2, rsemaphore.Lease(2*time.Hour))
	require.NoError(t, err)
	require.Len(t, ps, 2)
	require.EqualValues(t, 0, available(t, e))
	require.EqualValues(t, 3, acquired(t, e))
	require.EqualValues(t, 3, total())
	_, err = e.TryAcquire(ctx)
	require.ErrorIs(t, err, holdfast.ErrNotAcquired)
	require.Contains(t, err.Error(), "wanted 1, free 0")
	var taken *holdfast.NotAcquiredError
	require.ErrorAs(t, err, &taken)
	require.InDelta(t, redistest.Never, taken.Remaining, float64(redistest.Hang), "p may have expired then")

	d, err := e.LeaseOf(ctx, ps[0].ID())
	require.NoError(t, err)
	require.InDelta(t, 2*time.Hour, d, float64(redistest.Hang))
	require.NoError(t, e.Extend(ctx, ps[0].ID(), 4*time.Hour), "by anyone who knows it")
	require.NoError(t, other.Extend(ctx, ps[0].ID(), time.Second))
	d, err = e.LeaseOf(ctx, ps[0].ID())
	require.NoError(t, err)
	require.Greater(t, d, 3*time.Hour, "never shortened")
	require.NoError(t, other.Extend(ctx, ps[1].ID(), 4*time.Hour))
	require.Greater(t, ps[1].ExpiresAt().Sub(p.ExpiresAt()), 2*time.Hour, "its own client knows")

	require.NoError(t, e.SetPermits(ctx, 5))
	require.EqualValues(t, 2, available(t, e))
	require.NoError(t, e.AddPermits(ctx, -4))
	require.EqualValues(t, -2, available(t, e))
	require.EqualValues(t, 1, total())
	require.EqualValues(t, 3, acquired(t, e))
	require.NoError(t, e.AddPermits(ctx, 2))

	unknown := strings.Repeat("0", 32)
	err = e.Release(ctx, ps[0].ID(), unknown)
	require.ErrorIs(t, err, holdfast.ErrNotHeld)
	require.Contains(t, err.Error(), unknown)
	require.EqualValues(t, 3, acquired(t, e), "all or nothing")
	n, err := e.TryRelease(ctx, ps[0].ID(), unknown, ps[0].ID())
	require.NoError(t, err)
	require.Equal(t, 1, n)
	require.NoError(t, e.Release(ctx, ps[1].ID(), ps[1].ID()), "named twice, released once")
	require.NoError(t, p.Context().Err())
	require.NoError(t, p.Release(ctx))
	require.ErrorIs(t, context.Cause(p.Context()), holdfast.ErrReleased)
	require.True(t, p.ExpiresAt().IsZero())
	err = p.Release(ctx)
	require.ErrorIs(t, err, holdfast.ErrNotHeld)
	require.NotErrorIs(t, err, holdfast.ErrLost)
	require.EqualValues(t, 3, available(t, e))
	require.Zero(t, acquired(t, e))

	// A permit that another client released is lost. Its holder finds out at the latest when it calls Release.
	err = ps[0].Release(ctx)
	require.ErrorIs(t, err, holdfast.ErrNotHeld)
	require.ErrorIs(t, err, holdfast.ErrLost)
	require.EqualValues(t, 3, available(t, e))
	there, err := e.Exists(ctx)
	require.NoError(t, err)
	require.True(t, there)
	there, err = e.Delete(ctx)
	require.NoError(t, err)
	require.True(t, there)
	require.NoError(t, e.Release(ctx))
}

// Removing a semaphore removes its permits.
func TestPermitsAreRemovedWithTheirSemaphore(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	rdb := redistest.For(t).Client(t)
	e := clienttest.Connect(t).ExpirableSemaphore(t.Name())
	set(t, e, 3)
	_, err := e.Acquire(ctx, rsemaphore.Lease(time.Hour))
	require.NoError(t, err)
	require.EqualValues(t, -1, rdb.PTTL(ctx, "{"+t.Name()+"}:timeout").Val())
	there, err := e.Expire(ctx, time.Hour)
	require.NoError(t, err)
	require.True(t, there)
	require.Greater(t, rdb.PTTL(ctx, "{"+t.Name()+"}:timeout").Val(), 50*time.Minute)
	take(t, e, 2)
	require.Greater(t, rdb.PTTL(ctx, "{"+t.Name()+"}:timeout").Val(), 50*time.Minute)

	there, err = e.Delete(ctx)
	require.NoError(t, err)
	require.True(t, there)
	require.Zero(t, members(t, t.Name()))
}

// Expired permits count as free, however often the counts are read.
func TestQueriesChangeNothing(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	e := clienttest.Connect(t).ExpirableSemaphore(t.Name())
	set(t, e, 3)
	take(t, e, 2)
	rdb, key := redistest.For(t).Client(t), "{"+t.Name()+"}:timeout"
	for _, member := range rdb.ZRange(ctx, key, 0, -1).Val() {
		require.NoError(t, rdb.ZAdd(ctx, key, redis.Z{Score: 1, Member: member}).Err())
	}
	for range 3 {
		require.EqualValues(t, 3, available(t, e))
		require.Zero(t, acquired(t, e))
		total, err := e.Permits(ctx)
		require.NoError(t, err)
		require.EqualValues(t, 3, total)
	}
	require.EqualValues(t, 2, members(t, t.Name()), "still where they were")
}

func TestExpirableRejectsBadInput(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	c := clienttest.Connect(t)
	e := c.ExpirableSemaphore(t.Name())
	set(t, e, 5)
	for _, n := range []int{0, -1, math.MinInt, math.MaxInt, 10_001} {
		_, err := e.AcquireN(ctx, n)
		require.ErrorIs(t, err, holdfast.ErrInvalid)
	}
	for _, n := range []int64{-1, math.MinInt64, math.MaxInt64, 1 << 53} {
		_, err := e.TrySetPermits(ctx, n)
		require.ErrorIs(t, err, holdfast.ErrInvalid)
		require.ErrorIs(t, e.SetPermits(ctx, n), holdfast.ErrInvalid)
	}
	for _, n := range []int64{math.MinInt64, math.MaxInt64, 1 << 53, 1<<53 - 1} {
		require.ErrorIs(t, e.AddPermits(ctx, n), holdfast.ErrInvalid)
	}
	var err error
	for _, id := range []string{"", "x", strings.Repeat("g", 32), strings.Repeat("0", 34)} {
		require.ErrorIs(t, e.Release(ctx, id), holdfast.ErrInvalid)
		require.ErrorIs(t, e.Release(ctx, id), holdfast.ErrNotHeld)
		_, err = e.TryRelease(ctx, id)
		require.ErrorIs(t, err, holdfast.ErrInvalid)
		require.ErrorIs(t, e.Extend(ctx, id, time.Second), holdfast.ErrInvalid)
		_, err = e.LeaseOf(ctx, id)
		require.ErrorIs(t, err, holdfast.ErrInvalid)
		_, err = e.Resume(ctx, id)
		require.ErrorIs(t, err, holdfast.ErrInvalid)
	}
	unknown := strings.Repeat("0", 32)
	require.ErrorIs(t, e.Extend(ctx, unknown, 0), holdfast.ErrInvalid)
	require.ErrorIs(t, e.Extend(ctx, unknown, time.Second), holdfast.ErrNotHeld)
	require.ErrorIs(t, e.Release(ctx, unknown), holdfast.ErrNotHeld)
	_, err = e.LeaseOf(ctx, unknown)
	require.ErrorIs(t, err, holdfast.ErrNotHeld)
	_, err = e.Resume(ctx, unknown)
	require.ErrorIs(t, err, holdfast.ErrNotHeld)
	require.EqualValues(t, 5, available(t, e))

	rdb := redistest.For(t).Client(t)
	require.NoError(t, rdb.RPush(ctx, "{foreign}:timeout", "x").Err())
	foreign := c.ExpirableSemaphore("foreign")
	_, errAcquire := foreign.Acquire(ctx)
	_, errAvailable := foreign.Available(ctx)
	for _, err := range []error{errAcquire, errAvailable, foreign.SetPermits(ctx, 1), foreign.Release(ctx, unknown)} {
		require.ErrorIs(t, err, holdfast.ErrInvalid, "the key of the permits has another type")
	}
}

// Do releases the permit however its function ends. A malformed ID is ErrInvalid.
func TestDoAlwaysReleases(t *testing.T) {
	t.Parallel()
	e := clienttest.Connect(t).ExpirableSemaphore(t.Name())
	set(t, e, 1)
	failed := errors.New("failed")
	require.ErrorIs(t, e.Do(t.Context(), func(ctx context.Context) error {
		require.Zero(t, available(t, e))
		require.NoError(t, ctx.Err())
		return failed
	}), failed)
	require.EqualValues(t, 1, available(t, e))
	_, err := e.TryRelease(t.Context(), "nonsense")
	require.ErrorIs(t, err, holdfast.ErrInvalid)
	require.NotErrorIs(t, err, holdfast.ErrNotHeld)
}
