package inspect_test

import (
	"context"
	"encoding/json"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/inspect"
	"github.com/holdfast-go/holdfast/internal/base/keys"
	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/rlimiter"
)

// Three clients with two waiting calls each are three queued clients, and the queue's keys are not names.
func TestInspectCountsQueuedClients(t *testing.T) {
	t.Parallel()
	type acquire func(ctx context.Context, c *holdfast.Client, name string) error
	errOf := func(_ any, err error) error { return err }
	for kind, take := range map[holdfast.Kind]acquire{
		holdfast.KindLock:       func(ctx context.Context, c *holdfast.Client, n string) error { return errOf(c.Lock(n).Lock(ctx)) },
		holdfast.KindFencedLock: func(ctx context.Context, c *holdfast.Client, n string) error { return errOf(c.FencedLock(n).Lock(ctx)) },
		holdfast.KindRWLock: func(ctx context.Context, c *holdfast.Client, n string) error {
			return errOf(c.RWLock(n).Write().Lock(ctx))
		},
		holdfast.KindSemaphore: func(ctx context.Context, c *holdfast.Client, n string) error {
			return c.Semaphore(n).WithDefault(3).Acquire(ctx, 2)
		},
		holdfast.KindExpirable: func(ctx context.Context, c *holdfast.Client, n string) error {
			return errOf(c.ExpirableSemaphore(n).WithDefault(1).Acquire(ctx))
		},
		holdfast.KindRateLimiter: func(ctx context.Context, c *holdfast.Client, n string) error {
			if _, err := c.RateLimiter(n).TrySetRate(ctx, rlimiter.Overall, 1, time.Hour); err != nil {
				return err
			}
			return c.RateLimiter(n).Acquire(ctx, 1)
		},
	} {
		t.Run(string(kind), func(t *testing.T) {
			t.Parallel()
			c, name := clienttest.Connect(t), t.Name()
			require.NoError(t, take(t.Context(), c, name))
			ctx, cancel := context.WithCancel(t.Context())
			var calls sync.WaitGroup
			defer calls.Wait()
			defer cancel()
			for range 3 {
				waiter := clienttest.Connect(t)
				for range 2 {
					calls.Go(func() { _ = take(ctx, waiter, name) }) // it is canceled
				}
			}
			queued := func(n int) func() bool {
				return func() bool {
					i, err := c.Inspect(t.Context(), name)
					return err == nil && i.QueuedClients == n
				}
			}
			redistest.Eventually(t, queued(3), "three clients are queued")

			var listed []holdfast.Info
			for i, err := range c.Locks(t.Context(), "*"+name+"*") {
				require.NoError(t, err)
				listed = append(listed, i)
			}
			require.Len(t, listed, 1)
			require.Equal(t, kind, listed[0].Kind)
			require.GreaterOrEqual(t, listed[0].Waiting(), 3)
			require.Contains(t, listed[0].Details(), "3 clients queued")
			encoded, err := json.Marshal(listed[0])
			require.NoError(t, err)
			require.Contains(t, string(encoded), `"queuedClients":3`)

			cancel()
			redistest.Eventually(t, queued(0), "the clients have left")
		})
	}
}

func TestInspectCountsTheQueuedClientsOfEveryLimit(t *testing.T) {
	t.Parallel()
	c := clienttest.Connect(t)
	_, err := c.ExpirableSemaphore(t.Name()).WithLimit(2).AcquireN(t.Context(), 2)
	require.NoError(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	var calls sync.WaitGroup
	defer calls.Wait()
	defer cancel()
	for _, n := range []int64{1, 2, 2} {
		e := clienttest.Connect(t).ExpirableSemaphore(t.Name()).WithLimit(n)
		calls.Go(func() { _, _ = e.Acquire(ctx) }) // it is canceled
	}
	redistest.Eventually(t, func() bool {
		i, err := c.Inspect(ctx, t.Name())
		return err == nil && i.QueuedClients == 3
	}, "three clients are queued")
	for i, err := range c.Locks(ctx, "*"+t.Name()+"*") {
		require.NoError(t, err)
		require.Equal(t, t.Name(), i.Name)
	}
}

func TestInspectCountsOnlyLiveTicketsOfClients(t *testing.T) {
	t.Parallel()
	rdb, c := redistest.For(t).Client(t), clienttest.Connect(t)
	ticket := func(in time.Duration) string {
		return fmt.Sprintf("1,1,0,%d,50,0,0,0,0", time.Now().Add(in).UnixMilli())
	}
	live, expired := ticket(time.Hour), ticket(-time.Hour)
	long := make(map[string]string)
	for i := range inspect.Limit + 5 {
		long[fmt.Sprint("client", i)] = live
	}
	for what, tc := range map[string]struct {
		tickets map[string]string
		want    int
	}{
		"expired":           {map[string]string{"a": expired, "b": live}, 1},
		"outsiders":         {map[string]string{"*": live, "b": live}, 1},
		"two of one client": {map[string]string{"a": live, "a:default": live, "b": expired, "b:default": live}, 2},
		"malformed":         {map[string]string{"a": "", "b": "1,2", "c": live}, 1},
		"beyond the limit":  {long, inspect.Limit + 5},
	} {
		name := t.Name() + what
		queue := keys.Private(name, "queue")
		var members []redis.Z
		for id := range tc.tickets {
			members = append(members, redis.Z{Member: id})
		}
		require.NoError(t, rdb.ZAdd(t.Context(), queue, members...).Err())
		require.NoError(t, rdb.HSet(t.Context(), queue+":tickets", tc.tickets).Err())
		i, err := c.Inspect(t.Context(), name)
		require.NoError(t, err)
		require.Equal(t, tc.want, i.QueuedClients, what)
		require.Regexp(t, fmt.Sprintf(`: free, %d clients? queued$`, tc.want), i.String())

		require.NoError(t, rdb.Set(t.Context(), queue+":tickets", 1, redistest.Never).Err())
		i, err = c.Inspect(t.Context(), name)
		require.NoError(t, err, "a key of another type")
		require.Zero(t, i.QueuedClients)
	}
	for i, err := range c.Locks(t.Context(), t.Name()+"*") {
		require.Failf(t, "a key of the queue is listed", "%v, %v", i, err)
	}
}

// Only the first queued client listens, and not at once.
func TestQueuedClientMakesAnOldHoldStalled(t *testing.T) {
	i := holdfast.Info{Kind: holdfast.KindLock, TTL: time.Minute, LongHolds: make([]holdfast.LongHold, 1)}
	i.LongHolds[0].Age = 2 * inspect.StalledAfter
	require.False(t, i.IsStalled(inspect.StalledAfter))
	i.QueuedClients = 1
	require.True(t, i.IsStalled(inspect.StalledAfter))
}
