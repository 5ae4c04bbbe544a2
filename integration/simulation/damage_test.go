package simulation

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/rlimiter"
	"github.com/holdfast-go/holdfast/rlock"
)

// taker acquires the only permit of a name. A limiter's permit returns by itself, after limiterInterval.
type taker func(ctx context.Context, c *client, name string) (release func() error, err error)

const limiterInterval = 200 * time.Millisecond

func lockTaker(lock func(c *client, name string) rlock.Locker) taker {
	return func(ctx context.Context, c *client, name string) (func() error, error) {
		h, err := lock(c, name).Lock(ctx)
		return func() error { return h.Unlock(ctx) }, err
	}
}

var takers = map[string]taker{
	"lock":   lockTaker(func(c *client, name string) rlock.Locker { return c.Lock(name) }),
	"fenced": lockTaker(func(c *client, name string) rlock.Locker { return c.FencedLock(name) }),
	"rw":     lockTaker(func(c *client, name string) rlock.Locker { return c.RWLock(name).Write() }),
	"semaphore": func(ctx context.Context, c *client, name string) (func() error, error) {
		s := c.Semaphore(name)
		if _, err := s.TrySetPermits(ctx, 1); err != nil {
			return nil, err
		}
		return func() error { return s.Release(ctx, 1) }, s.Acquire(ctx, 1)
	},
	"expirable": func(ctx context.Context, c *client, name string) (func() error, error) {
		p, err := c.ExpirableSemaphore(name).WithDefault(1).Acquire(ctx)
		return func() error { return p.Release(ctx) }, err
	},
	"limiter": func(ctx context.Context, c *client, name string) (func() error, error) {
		l := c.RateLimiter(name)
		if _, err := l.TrySetRate(ctx, rlimiter.Overall, 1, limiterInterval); err != nil {
			return nil, err
		}
		return func() error { return nil }, l.Acquire(ctx, 1)
	},
}

// The random histories allow a waiter much more time, and their callers of permits always give up in the end.
func TestWaitersAreServedAtTheirNextPollAfterDamage(t *testing.T) {
	for name, take := range takers {
		for _, d := range damages {
			for seed := range uint64(4) {
				t.Run(fmt.Sprintf("%s/%s/seed=%d", name, d.what, seed), func(t *testing.T) {
					synctest.Test(t, func(t *testing.T) {
						testDamage(t, plan{seed: seed, kind: kindOf(name, 0), clients: 5, lease: 30 * time.Second, timeout: 3 * time.Second}, take, d)
					})
				})
			}
		}
	}
}

func testDamage(t *testing.T, p plan, take taker, d damage) {
	w, err := newWorld(p)
	require.NoError(t, err)
	defer func() {
		for _, c := range w.clients {
			assert.NoError(t, c.shutdown())
		}
		assert.NoError(t, w.checkQueuesExpireSoon())
		w.server.Close()
		time.Sleep(time.Second) // lets the background goroutines of go-redis exit
	}()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	var waiters sync.WaitGroup
	defer waiters.Wait()
	defer cancel()

	release, err := take(ctx, w.clients[0], w.name(0))
	require.NoError(t, err)
	for _, c := range w.clients[1:] {
		waiters.Go(func() {
			release, err := take(ctx, c, w.name(0))
			if assert.NoError(t, err) {
				time.Sleep(10 * time.Millisecond)
				assert.NoError(t, release())
			}
		})
	}
	time.Sleep(pick(rand.New(rand.NewPCG(p.seed, 1)), 30*time.Millisecond, 150*time.Millisecond)) // within and after a grace
	require.True(t, w.damageQueues(d, rand.New(rand.NewPCG(p.seed, 0))), "the waiters have no queue")
	start := time.Now()
	require.NoError(t, release())
	waiters.Wait()

	t.Log("all were served after", time.Since(start).Round(time.Millisecond))
	assert.Less(t, time.Since(start), pollInterval+3*time.Second) // foreign members may cost a grace each
	assert.Empty(t, w.record.Reports)
}
