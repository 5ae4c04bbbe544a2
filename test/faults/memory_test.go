package faults

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/rlimiter"
	"github.com/holdfast-go/holdfast/rlock"
)

// With full memory and noeviction, Redis rejects commands that may allocate. Releases still succeed, including
// partial ones.
func TestReleasesWhileMemoryIsFull(t *testing.T) {
	t.Parallel()
	srv := redistest.Start(t)
	rdb, ctx := srv.Client(t), t.Context()
	c := newClient(t, srv.Client(t))
	enterTwice := func(first, second rlock.Locker) (outer, inner *rlock.Hold) {
		t.Helper()
		outer, err := first.Lock(ctx)
		require.NoError(t, err)
		inner, err = second.Lock(outer.Context(), holdfast.Lease(redistest.Never)) // the lease forces a round trip
		require.NoError(t, err)
		return outer, inner
	}
	var holds []*rlock.Hold // in the order in which they are released
	for _, l := range []rlock.Locker{
		c.Lock("held plain"), c.SpinLock("held spin", nil), c.FencedLock("held fenced"), c.FairLock("held fair"),
		c.MultiLock(c.Lock("held multi 1"), c.Lock("held multi 2")), c.RWLock("held read").Read(), c.RWLock("held write").Write(),
	} {
		outer, inner := enterTwice(l, l)
		holds = append(holds, inner, outer)
	}
	var staying []*rlock.Hold
	for _, l := range []rlock.Locker{c.Lock("stays plain"), c.FairLock("stays fair"), c.RWLock("stays write").Write()} {
		h, err := l.Lock(ctx, holdfast.AtLeast(redistest.Never))
		require.NoError(t, err)
		staying = append(staying, h)
	}
	both := c.RWLock("held both")
	write, read := enterTwice(both.Write(), both.Read())
	holds = append(holds, write, read)

	latch, limiter := c.Latch("latch"), c.RateLimiter("limiter")
	_, err := latch.TrySetCount(ctx, 2)
	require.NoError(t, err)
	require.NoError(t, limiter.SetRate(ctx, rlimiter.Overall, 5, time.Hour))
	require.NoError(t, limiter.Acquire(ctx, 3))

	require.NoError(t, rdb.HSet(ctx, "taken before", c.ID()+":go:0", 1).Err()) // by an acquire whose reply was lost

	require.NoError(t, rdb.ConfigSet(ctx, "maxmemory", "1").Err())
	require.ErrorContains(t, rdb.Incr(ctx, "other").Err(), "OOM")
	for _, h := range holds {
		require.NoError(t, h.Unlock(ctx), h.Name())
	}
	require.Equal(t, []string{"redisson_lock_token:{held fenced}"}, remainingKeys(t, rdb, "held"))
	for _, h := range staying {
		require.NoError(t, h.Unlock(ctx), h.Name())
		require.Positive(t, rdb.PTTL(ctx, h.Name()).Val(), h.Name())
	}
	require.NoError(t, c.Lock("taken before").Do(ctx, func(context.Context) error { return nil }))
	for left := int64(1); left >= 0; left-- {
		require.NoError(t, latch.CountDown(ctx))
		n, err := latch.Count(ctx)
		require.NoError(t, err)
		require.Equal(t, left, n)
	}
	require.NoError(t, limiter.Release(ctx, 2))
	free, err := limiter.Available(ctx)
	require.NoError(t, err)
	require.EqualValues(t, 4, free)
}
