package primitives

import (
	"context"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast/relection"
	"github.com/holdfast-go/holdfast/rgroup"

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

func errorOf[T any](_ T, err error) error { return err }

// Only releases, undos and renewals are exempt from the memory limit. New names must not fill the server further.
func TestNewNamesAreRefusedWhileMemoryIsFull(t *testing.T) {
	t.Parallel()
	ctx, c, rdb := t.Context(), connect(t), redistest.For(t).Client(t)
	require.NoError(t, rdb.ConfigSet(ctx, "maxmemory", "1").Err())
	rate := rlimiter.Default(rlimiter.Overall, 10, time.Minute)
	for name, use := range map[string]func(n string) error{
		"lock":      func(n string) error { return errorOf(c.Lock(n).Lock(ctx)) },
		"fair":      func(n string) error { return errorOf(c.FairLock(n).Lock(ctx)) },
		"fenced":    func(n string) error { return errorOf(c.FencedLock(n).Lock(ctx)) },
		"read":      func(n string) error { return errorOf(c.RWLock(n).Read().Lock(ctx)) },
		"write":     func(n string) error { return errorOf(c.RWLock(n).Write().Lock(ctx)) },
		"semaphore": func(n string) error { return c.Semaphore(n).WithDefault(1).Acquire(ctx, 1) },
		"set":       func(n string) error { return errorOf(c.Semaphore(n).TrySetPermits(ctx, 1)) },
		"permit":    func(n string) error { return errorOf(c.ExpirableSemaphore(n).WithDefault(1).Acquire(ctx)) },
		"latch":     func(n string) error { return errorOf(c.Latch(n).TrySetCount(ctx, 1)) },
		"limiter":   func(n string) error { return c.RateLimiter(n, rate).Acquire(ctx, 1) },
		"allow":     func(n string) error { return errorOf(c.RateLimiter(n, rate).Allow(ctx, 1)) },
		"election": func(n string) error {
			return c.Election(n).Run(ctx, func(context.Context, relection.Term) error { return context.Canceled })
		},
		"group": func(n string) error {
			return c.Group(n).Run(ctx, []string{"a"}, func(context.Context, rgroup.Shard) error { return context.Canceled })
		},
	} {
		t.Run(name, func(t *testing.T) {
			err := use(name)
			require.ErrorIs(t, err, holdfast.ErrDenied)
			require.ErrorContains(t, err, "OOM")
			keys, err := rdb.Keys(ctx, "*"+name+"*").Result()
			require.NoError(t, err)
			require.Empty(t, keys)
		})
	}
}
