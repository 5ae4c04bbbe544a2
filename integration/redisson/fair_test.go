package redisson_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/redisson"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// Waiters of both sides acquire in strict arrival order.
func TestFairQueueOfBothSides(t *testing.T) {
	versions(t, func(t *testing.T, j *redisson.JVM) {
		c, _ := connect(t)
		rdb := server.Client(t)
		name := t.Name()
		first, err := c.FairLock(name).Lock(t.Context())
		require.NoError(t, err)

		const waiters = 12
		ctx, cancel := context.WithCancel(context.Background())
		var wg sync.WaitGroup
		defer wg.Wait()
		defer cancel()
		served := make(chan int, waiters)
		for i := range waiters {
			if i%2 == 0 {
				theirs := j.Owner(t, fmt.Sprint("java", i)).Object("FairLock", name)
				got := theirs.Call("lock")
				wg.Go(func() {
					select {
					case <-got.Done():
						served <- i
						theirs.Call("unlock")
					case <-ctx.Done():
					}
				})
			} else {
				wg.Go(func() {
					h, err := c.FairLock(name).Lock(ctx)
					if err == nil {
						served <- i
						err = h.Unlock(context.Background())
					}
					if err != nil {
						t.Errorf("Go waiter %d: %v", i, err)
					}
				})
			}
			redistest.Eventually(t, func() bool {
				return rdb.LLen(t.Context(), "redisson_lock_queue:{"+name+"}").Val() == int64(i+1)
			}, "waiter %d is in the queue", i)
		}
		require.NoError(t, first.Unlock(t.Context()))
		for i := range waiters {
			require.Equal(t, i, redistest.Receive(t, served, "the queue advances"))
		}
		redistest.Eventually(t, func() bool { return rdb.Exists(t.Context(), name).Val() == 0 }, "all gave it back")
	})
}

// A JVM that dies in the queue is skipped once its ticket expires. Java waiters send no heartbeat.
func TestFairQueuePassesADeadJVM(t *testing.T) {
	for _, version := range selected(newest, older) {
		t.Run(version, func(t *testing.T) {
			t.Parallel()
			victim := redisson.Start(t, home, alone(version))
			c, _ := connect(t)
			rdb := server.Client(t)
			first, err := c.FairLock(t.Name()).Lock(t.Context())
			require.NoError(t, err)
			dead := victim.Owner(t, "a").Field()
			victim.Owner(t, "a").Object("FairLock", t.Name()).Call("lock")
			redistest.Eventually(t, func() bool {
				return rdb.LLen(t.Context(), "redisson_lock_queue:{"+t.Name()+"}").Val() == 1
			}, "Java is in the queue")
			got := async(func() (*holdfast.Hold, error) { return c.FairLock(t.Name()).Lock(t.Context()) })
			redistest.Eventually(t, func() bool {
				return rdb.LLen(t.Context(), "redisson_lock_queue:{"+t.Name()+"}").Val() == 2
			}, "Go is queued behind it")
			victim.Kill()
			now, err := rdb.Time(t.Context()).Result()
			require.NoError(t, err)
			ticket := redis.Z{Member: dead, Score: float64(now.Add(time.Second).UnixMilli())}
			require.Zero(t, rdb.ZAdd(t.Context(), "redisson_lock_timeout:{"+t.Name()+"}", ticket).Val(), "Java has no ticket")
			require.NoError(t, first.Unlock(t.Context()))
			require.NoError(t, receive(t, got, "Go passes the dead JVM").hold.Unlock(t.Context()))
		})
	}
}
