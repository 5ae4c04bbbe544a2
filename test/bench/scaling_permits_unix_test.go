//go:build unix

package bench

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/holdfast-go/holdfast/rlimiter"
)

// Bar: ten times the waiters of a semaphore, limiter or latch take at most 15 times the client's CPU.
func BenchmarkScalingPermits(b *testing.B) {
	s, ctx := newClient(b, server), b.Context()
	sem, expirable := s.Semaphore("scaling-semaphore"), s.ExpirableSemaphore("scaling-expirable")
	limiter, latch := s.RateLimiter("scaling-limiter"), s.Latch("scaling-latch")
	drain := func() error { _, err := sem.Drain(ctx); return err }
	use := func(n int64) error {
		if err := sem.Acquire(ctx, n); err != nil {
			return err
		}
		return sem.Release(ctx, n)
	}
	for _, c := range []struct {
		name  string
		block func() error
		wait  func(i int64) error
		open  func(n int64) error
	}{
		{"semaphore", drain, func(int64) error { return use(1) }, func(int64) error { return sem.Release(ctx, 10) }},
		{"all_sizes", drain, func(i int64) error { return use(1 + i) }, func(n int64) error { return sem.Release(ctx, 5*n) }},
		{
			"expirable",
			func() error { return expirable.SetPermits(ctx, 0) },
			func(int64) error { return expirable.Do(ctx, func(context.Context) error { return nil }) },
			func(int64) error { return expirable.SetPermits(ctx, 10) },
		},
		{
			"limiter",
			func() error {
				require.NoError(b, limiter.SetRate(ctx, rlimiter.Overall, 1, time.Hour))
				return limiter.Acquire(ctx, 1)
			},
			func(int64) error { return limiter.Acquire(ctx, 1) },
			func(n int64) error { return limiter.SetRate(ctx, rlimiter.Overall, n, time.Hour) },
		},
		{
			"latch",
			func() error { _, err := latch.TrySetCount(ctx, 1); return err },
			func(int64) error { return latch.Await(ctx) },
			func(int64) error { return latch.CountDown(ctx) },
		},
	} {
		b.Run(c.name, func(b *testing.B) {
			reportScaling(b, []int{2_000, 20_000}, func(n int) time.Duration {
				require.NoError(b, c.block())
				return cpuOf(b, func() {
					var started sync.WaitGroup
					var waiters errgroup.Group
					started.Add(n)
					for i := range int64(n) {
						waiters.Go(func() error {
							started.Done()
							return c.wait(i)
						})
					}
					started.Wait()
					require.NoError(b, c.open(int64(n)))
					require.NoError(b, waiters.Wait())
				})
			})
		})
	}
}
