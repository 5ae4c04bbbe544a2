package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"runtime"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/rquota"
)

var nameCount = flag.Int("names", 3000, "names of each primitive in TestNamesLeaveNothingBehind")

const (
	// heapSlack is how far the heap may stay above its earlier size, however many names were used. The runtime keeps
	// the descriptors of goroutines that have ended.
	heapSlack = 512 << 10
	callers   = 64
	// contendEvery is the distance between the names for which a second client waits.
	contendEvery = 100
	// contendFor is how long those are held, so that the second client has time to queue and subscribe.
	contendFor = 20 * time.Millisecond
)

// A service has a name for every order or customer. Every key that remains expires, and the heap returns to its size
// while the clients are still open. The test is serial, because it measures the heap.
func TestNamesLeaveNothingBehind(t *testing.T) {
	redistest.Long(t)
	srv := redistest.Start(t)
	admin := srv.Client(t)
	var clients [2]*holdfast.Client
	for i := range clients {
		// The warm-up fills one small pool, so that the buffers of later connections don't count as growth.
		c, err := holdfast.Open(srv.URL()+"?pool_size=4&pipeline_pool_size=-1", holdfast.WithTokenTTL(time.Hour))
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, c.Close()) })
		clients[i] = c
	}
	use := func(label string, names int) {
		for _, w := range workloads {
			require.NoError(t, w.run(t.Context(), clients, label, names))
		}
	}
	use("warm-up", 500)
	awaitSweep(t, admin)
	before := liveHeap()

	use("customer", *nameCount)

	settling, cancel := context.WithTimeout(t.Context(), settleTimeout)
	defer cancel()
	after := liveHeap()
	for ; after > before+heapSlack && settling.Err() == nil; after = liveHeap() {
		rest(settling, 500*time.Millisecond)
	}
	require.LessOrEqual(t, after, before+heapSlack, "bytes in the heap")
	info, err := admin.InfoMap(t.Context(), "keyspace").Result()
	require.NoError(t, err)
	var keys, expiring int
	_, err = fmt.Sscanf(info["Keyspace"]["db0"], "keys=%d,expires=%d", &keys, &expiring)
	require.NoError(t, err)
	require.Equal(t, keys, expiring, "keys with an expiry")
}

// awaitSweep blocks until the clients have deleted their command records, and so have forgotten their idle names. It
// gives up after a while, because the record of a command that has timed out stays until it expires.
func awaitSweep(t *testing.T, admin *redis.Client) {
	t.Helper()
	waiting, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	redistest.Eventually(t, func() bool {
		records, err := admin.Keys(t.Context(), "*:last:*").Result()
		require.NoError(t, err)
		return len(records) == 0 || waiting.Err() != nil
	}, "the sweep ends")
}

// liveHeap returns the bytes that are reachable. The second collection empties the sync.Pools.
func liveHeap() uint64 {
	var mem runtime.MemStats
	runtime.GC()
	runtime.GC()
	runtime.ReadMemStats(&mem)
	return mem.HeapAlloc
}

// workload is one kind of primitive.
type workload struct {
	kind string
	// use acquires name, calls fn, and releases it.
	use func(ctx context.Context, c *holdfast.Client, name string, fn func(context.Context) error) error
}

var workloads = []workload{
	{"lock", func(ctx context.Context, c *holdfast.Client, name string, fn func(context.Context) error) error {
		return c.Lock(name).Do(ctx, fn)
	}},
	{"fenced-lock", func(ctx context.Context, c *holdfast.Client, name string, fn func(context.Context) error) error {
		return c.FencedLock(name).Do(ctx, fn)
	}},
	{"semaphore", func(ctx context.Context, c *holdfast.Client, name string, fn func(context.Context) error) error {
		return c.ExpirableSemaphore(name).WithLimit(1).Do(ctx, fn)
	}},
	{"quota", func(ctx context.Context, c *holdfast.Client, name string, fn func(context.Context) error) error {
		q := c.Quota(name, rquota.Rate("second", 10, time.Second).Burst(1), rquota.Window("day", 100_000, 24*time.Hour))
		grant, err := q.Acquire(ctx, rquota.Cost("day", 10))
		if err != nil {
			return err
		}
		return errors.Join(fn(ctx), grant.Settle(ctx, rquota.Cost("day", 7)))
	}},
}

// run uses n new names that contain label.
func (w workload) run(ctx context.Context, clients [2]*holdfast.Client, label string, n int) error {
	var last atomic.Int64
	all, ctx := errgroup.WithContext(ctx)
	for range callers {
		all.Go(func() error {
			for i := last.Add(1); i <= int64(n); i = last.Add(1) {
				name := fmt.Sprintf("%s:%s:%d", w.kind, label, i)
				if err := w.useOnce(ctx, clients, name, i%contendEvery == 0); err != nil {
					return fmt.Errorf("%s: %w", name, err)
				}
			}
			return nil
		})
	}
	return all.Wait()
}

func (w workload) useOnce(ctx context.Context, clients [2]*holdfast.Client, name string, isContended bool) error {
	var waiter errgroup.Group
	err := w.use(ctx, clients[0], name, func(context.Context) error {
		if isContended {
			waiter.Go(func() error { return w.use(ctx, clients[1], name, func(context.Context) error { return nil }) })
			rest(ctx, contendFor)
		}
		return nil
	})
	return errors.Join(err, waiter.Wait())
}
