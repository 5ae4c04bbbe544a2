package rsemaphore_test

import (
	"context"
	"fmt"
	"log/slog"
	"math"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/rsemaphore"
)

func TestDefaultSurvivesDataLoss(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	rdb := redistest.Start(t).Client(t)
	c := clienttest.New(t, rdb)
	s, e := c.Semaphore("plain").WithDefault(50), c.ExpirableSemaphore("expirable").WithDefault(50)
	require.NoError(t, s.Acquire(ctx, 2))
	permit, err := e.Acquire(ctx)
	require.NoError(t, err)

	require.NoError(t, rdb.FlushAll(ctx).Err())
	require.NoError(t, s.Release(ctx, 1))
	require.Equal(t, "50", rdb.Get(ctx, "plain").Val())
	require.ErrorIs(t, permit.Release(ctx), holdfast.ErrLost)
	require.Equal(t, "50", rdb.Get(ctx, "expirable").Val())

	require.NoError(t, s.TryAcquire(ctx, 50))
	require.ErrorIs(t, s.TryAcquire(ctx, 1), holdfast.ErrNotAcquired)
	require.NoError(t, s.Release(ctx, 1), "the second permit from before the loss")
	require.NoError(t, s.Release(ctx, 50))
	require.EqualValues(t, 50, available(t, s))
}

func TestWithDefaultLeavesTheReceiverUnchanged(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	c := clienttest.Connect(t)
	s, e := c.Semaphore(t.Name()), c.ExpirableSemaphore(t.Name()+"e")
	require.EqualValues(t, 3, available(t, s.WithDefault(3)))
	require.EqualValues(t, 3, available(t, e.WithDefault(3)))
	require.EqualValues(t, 4, available(t, s.WithDefault(-1).WithDefault(4)))
	require.Zero(t, available(t, s))
	require.Zero(t, available(t, e))
	require.ErrorIs(t, s.TryAcquire(ctx, 1), holdfast.ErrNotAcquired)
	_, err := e.TryAcquire(ctx)
	require.ErrorIs(t, err, holdfast.ErrNotAcquired)
	existed, err := s.WithDefault(3).ReleaseIfExists(ctx, 1)
	require.NoError(t, err)
	require.False(t, existed)
	require.Zero(t, redistest.For(t).Client(t).Exists(ctx, s.Name(), e.Name()).Val(), "a key was created")
}

func TestInvalidDefaultFailsEveryCall(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	c := clienttest.Connect(t)
	errOf := func(_ any, err error) error { return err }
	for _, n := range []int64{0, -1, 1 << 53, math.MaxInt64, math.MinInt64} {
		s, e := c.Semaphore(t.Name()).WithDefault(n), c.ExpirableSemaphore(t.Name()).WithDefault(n)
		for i, err := range []error{
			s.Acquire(ctx, 1), s.Release(ctx, 1), s.AddPermits(ctx, 1), errOf(s.Available(ctx)), errOf(s.Drain(ctx)),
			errOf(s.TrySetPermits(ctx, 1)), errOf(e.Acquire(ctx)), errOf(e.Permits(ctx)), e.SetPermits(ctx, 1), e.Release(ctx),
		} {
			require.ErrorIs(t, err, holdfast.ErrInvalid, "default %d, call %d", n, i)
			require.ErrorContains(t, err, "WithDefault")
		}
	}
	largest := c.Semaphore(t.Name()).WithDefault(1<<53 - 1)
	require.NoError(t, largest.Acquire(ctx, 1<<53-2))
	require.NoError(t, largest.Release(ctx, 1<<53-1))
	require.EqualValues(t, 1<<53-1, available(t, largest))
}

func TestDefaultLeavesOtherValuesAlone(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	c, rdb := clienttest.Connect(t), redistest.For(t).Client(t)
	require.NoError(t, rdb.Set(ctx, t.Name(), "", 0).Err())
	s, e := c.Semaphore(t.Name()).WithDefault(3), c.ExpirableSemaphore(t.Name()).WithDefault(3)
	require.ErrorIs(t, s.Release(ctx, 1), holdfast.ErrInvalid)
	_, err := s.Available(ctx)
	require.ErrorIs(t, err, holdfast.ErrInvalid)
	_, err = e.TryAcquire(ctx)
	require.ErrorIs(t, err, holdfast.ErrInvalid)
	require.Empty(t, rdb.Get(ctx, t.Name()).Val())
}

// A waiter without a default must not block one that has a default, and is woken when the key is set.
func TestDefaultWakesWaitersOnAMissingKey(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), redistest.Hang)
	defer cancel()
	c := clienttest.Connect(t)
	s, e := c.Semaphore(t.Name()+"-plain"), c.ExpirableSemaphore(t.Name()+"-expirable")
	done := make(chan error, 2)
	go func() { done <- s.Acquire(ctx, 1) }()
	go func() { done <- e.Do(ctx, func(context.Context) error { return nil }) }()
	redistest.Eventually(t, func() bool { return subscribed(t, s.Name()) && subscribed(t, e.Name()) }, "both wait")

	require.NoError(t, s.WithDefault(2).Acquire(ctx, 1))
	permit, err := e.WithDefault(2).Acquire(ctx)
	require.NoError(t, err)
	require.NoError(t, <-done)
	require.NoError(t, <-done)
	require.NoError(t, permit.Release(ctx))
}

func TestUndoOfCanceledAcquireRespectsTheCeiling(t *testing.T) {
	t.Parallel()
	c, proxy := connectViaProxy(t)
	rdb := redistest.For(t).Client(t)
	s := c.Semaphore(t.Name()).WithDefault(5)
	require.NoError(t, s.Acquire(t.Context(), 1)) // loads the script

	deliver := make(chan struct{})
	proxy.Add(faultproxy.Rule{Match: faultproxy.Cmd("evalsha"), Do: faultproxy.HoldReply(deliver)})
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- s.Acquire(ctx, 3) }()
	redistest.Eventually(t, func() bool { return rdb.Get(t.Context(), t.Name()).Val() == "1" }, "the acquire has run")
	cancel()
	require.ErrorIs(t, redistest.Receive(t, done, "it gives up"), context.Canceled)
	require.NoError(t, rdb.Set(t.Context(), t.Name(), 4, 0).Err()) // lost, and initialized by another client
	close(deliver)
	redistest.Eventually(t, func() bool { return rdb.Get(t.Context(), t.Name()).Val() != "4" }, "the acquire is undone")
	require.EqualValues(t, 5, available(t, s))
}

// More permits expire than one command collects.
func TestExpiredPermitsDoNotExceedTheDefault(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	rdb := redistest.For(t).Client(t)
	e := clienttest.Connect(t).ExpirableSemaphore(t.Name()).WithDefault(3)
	expired := make([]redis.Z, 2500)
	for i := range expired {
		expired[i] = redis.Z{Score: 1, Member: fmt.Sprintf("%016d", i)}
	}
	require.NoError(t, rdb.ZAdd(ctx, "{"+t.Name()+"}:timeout", expired...).Err())
	require.NoError(t, rdb.Set(ctx, t.Name(), 1, 0).Err())
	require.EqualValues(t, 3, available(t, e))

	for range 3 {
		_, err := e.TryAcquire(ctx, rsemaphore.Lease(redistest.Never))
		require.NoError(t, err)
	}
	_, err := e.TryAcquire(ctx)
	require.ErrorIs(t, err, holdfast.ErrNotAcquired)

	require.NoError(t, rdb.Del(ctx, t.Name()).Err()) // evicted, while the permits remain
	require.Zero(t, available(t, e))
	_, err = e.TryAcquire(ctx)
	require.ErrorIs(t, err, holdfast.ErrNotAcquired)
	total, err := e.Permits(ctx)
	require.NoError(t, err)
	require.EqualValues(t, 3, total)
}

func TestStoredNumberThatDiffersFromTheDefaultIsLogged(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	var log redistest.Diary
	c := clienttest.Connect(t, holdfast.WithLogger(slog.New(slog.NewTextHandler(&log, nil))))
	e, s := c.ExpirableSemaphore(t.Name()), c.Semaphore(t.Name()+"-plain")
	take(t, e.WithDefault(3), 1)
	take(t, e.WithDefault(3), 1)
	take(t, e.WithLimit(10), 2)
	requireFull(t, e.WithDefault(3))
	require.NoError(t, s.WithDefault(10).Acquire(ctx, 1))
	require.NoError(t, s.WithDefault(10).Acquire(ctx, 1))
	for range 3 {
		requireFull(t, e.WithDefault(10))
		require.NoError(t, s.WithDefault(3).Acquire(ctx, 1))
	}
	require.NoError(t, c.Close()) // flushes the log
	require.Equal(t, 2, strings.Count(log.String(), "a stored limit differs"), log.String())
	require.Contains(t, log.String(), `stored=3 default=10 remedy="use WithLimit`)
	require.Contains(t, log.String(), `stored="at least 8" default=3 remedy="call Delete`)
}
