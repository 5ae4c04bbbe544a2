package primitives

import (
	"errors"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// Shutdown ends the waiters, and waits for the holders.
func TestShutdown(t *testing.T) {
	t.Parallel()
	rdb, keeper := redistest.For(t).Client(t), connect(t)
	taken, err := keeper.Lock(t.Name() + "-taken").Lock(t.Context())
	require.NoError(t, err)
	c := newClient(t, redistest.For(t).Client(t))
	var holds []*holdfast.Hold
	for i := range 20 {
		h, err := c.Lock(t.Name() + strconv.Itoa(i)).Lock(t.Context())
		require.NoError(t, err)
		inner, err := c.Lock(h.Name()).Lock(h.Context(), holdfast.Lease(redistest.Never))
		require.NoError(t, err)
		holds = append(holds, h, inner)
	}
	waiter := async(func() (*holdfast.Hold, error) { return c.Lock(taken.Name()).Lock(t.Context()) })
	theirs := async(func() (*holdfast.Hold, error) { return keeper.Lock(holds[0].Name()).Lock(t.Context()) })
	awaitWaiter(t, rdb, taken.Name())
	awaitWaiter(t, rdb, holds[0].Name())

	shutdown := async(func() (*holdfast.Hold, error) { return nil, c.Shutdown(t.Context()) })
	require.ErrorIs(t, redistest.Receive(t, waiter, "waiters are notified").err, holdfast.ErrClosed)
	for _, h := range slices.Backward(holds) {
		require.NoError(t, h.Unlock(t.Context()))
	}
	require.NoError(t, redistest.Receive(t, shutdown, "Shutdown returns").err)
	r := redistest.Receive(t, theirs, "others are let in")
	require.NoError(t, r.err)
	require.NoError(t, r.hold.Unlock(t.Context()))
	require.Equal(t, []string{taken.Name()}, remainingKeys(t, rdb, t.Name()))
	require.ErrorIs(t, errOf(c.Lock("n").Lock(t.Context())), holdfast.ErrClosed)
	require.NoError(t, taken.Unlock(t.Context()))
}

// A waiter behind a hold of its own client sends no command that could fail.
func TestLocalWaiterFailsWhenGoRedisIsClosed(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	rdb := redistest.For(t).Client(t)
	cluster := redistest.StartCluster(t, 1).Client(t)
	poll := holdfast.WithPollFallback(50 * time.Millisecond)
	waiters := make(map[string]<-chan acquisition)
	for topology, c := range map[string]*holdfast.Client{"single ": newClient(t, rdb, poll), "cluster ": newClient(t, cluster, poll)} {
		for kind, l := range lockers(c, t.Name()) {
			require.NoError(t, errOf(l.Lock(t.Context(), holdfast.Lease(redistest.Never))))
			if kind == "read" {
				l = c.RWLock(l.Name()).Write()
			}
			waiters[topology+kind] = async(func() (*holdfast.Hold, error) { return l.Lock(t.Context()) })
		}
	}
	require.NoError(t, errors.Join(rdb.Close(), cluster.Close()))
	for kind, waiter := range waiters {
		require.ErrorIs(t, redistest.Receive(t, waiter, kind).err, holdfast.ErrClosed, kind)
	}
}

// Lock, wait, wake, renew and unlock work on every supported deployment.
func TestDeployments(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	for what, connect := range map[string]func(t *testing.T) func() redis.UniversalClient{
		"single": func(t *testing.T) func() redis.UniversalClient {
			return func() redis.UniversalClient { return redistest.For(t).Client(t) }
		},
		"RESP2": func(t *testing.T) func() redis.UniversalClient {
			return func() redis.UniversalClient {
				return redistest.For(t).Client(t, func(o *redis.Options) { o.Protocol = 2 })
			}
		},
		"cluster": func(t *testing.T) func() redis.UniversalClient {
			c := redistest.StartCluster(t, 3)
			return func() redis.UniversalClient { return c.Client(t) }
		},
		"sentinel": func(t *testing.T) func() redis.UniversalClient {
			s := redistest.StartSentinel(t)
			return func() redis.UniversalClient { return s.Client(t) }
		},
	} {
		t.Run(what, func(t *testing.T) {
			t.Parallel()
			rdb, ctx := connect(t), t.Context()
			renewing, holding, waiting := newClient(t, rdb(), holdfast.WithLease(safeLease)), newClient(t, rdb()), newParty(t, rdb())
			renewed := make(map[*holdfast.Hold]time.Time)
			for _, name := range []string{"a", "b", "c"} { // one on each node
				h, err := renewing.Lock("{" + name + "}renewed").Lock(ctx)
				require.NoError(t, err)
				renewed[h] = h.ExpiresAt()
				h, err = holding.Lock(name).Lock(ctx)
				require.NoError(t, err)
				handOver(t, h, sleepingWaiter(t, waiting, name))
				locked, err := holding.Lock(name).IsLocked(ctx)
				require.NoError(t, err)
				require.False(t, locked)
			}
			for h, deadline := range renewed {
				requireRenewal(t, h, deadline)
				require.NoError(t, h.Unlock(ctx))
			}
		})
	}
}
