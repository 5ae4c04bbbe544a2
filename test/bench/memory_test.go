package bench

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/rlimiter"
)

// Bar: after a million semaphore pairs, count-downs and limiter grants by 20 clients within a minute, Redis uses
// less than 1 MB beyond the limiter's window.
//
// The benchmark runs a hundredth of that, and then a twentieth. Memory must not grow with the count, because each
// client has one small record per name.
func BenchmarkMemory(b *testing.B) {
	const clients, goroutines = 20, 8
	for b.Loop() {
		srv := redistest.Start(b)
		rdb, ctx := srv.Client(b), b.Context()
		sides := make([]*side, clients)
		for i := range sides {
			sides[i] = newSide(b, srv.Options())
		}
		const plenty = 100_000_000
		require.NoError(b, sides[0].Semaphore("semaphore").AddPermits(ctx, plenty))
		_, err := sides[0].Latch("latch").TrySetCount(ctx, plenty)
		require.NoError(b, err)
		require.NoError(b, sides[0].RateLimiter("limiter").SetRate(ctx, rlimiter.Overall, plenty, time.Minute))

		work := func(times int) {
			var wg sync.WaitGroup
			for i := range clients * goroutines {
				s := sides[i%clients]
				wg.Go(func() {
					semaphore, latch, limiter := s.Semaphore("semaphore"), s.Latch("latch"), s.RateLimiter("limiter")
					for range times / clients / goroutines {
						if err := errors.Join(semaphore.Acquire(ctx, 1), semaphore.Release(ctx, 1), latch.CountDown(ctx), limiter.Acquire(ctx, 1)); err != nil {
							b.Error(err)
							return
						}
					}
				})
			}
			wg.Wait()
		}
		from := time.Now()
		work(10_000)
		few := besidesWindow(b, rdb)
		work(40_000)
		many := besidesWindow(b, rdb)
		b.ReportMetric(50_000/time.Since(from).Seconds(), "rounds/s")
		b.ReportMetric(float64(few), "bytes_after_10000")
		b.ReportMetric(float64(many), "bytes_after_50000")
		require.Less(b, many, int64(1_000_000))
		require.Less(b, many, few*3/2, "it grows")
	}
	b.ReportMetric(0, "ns/op")
}

// besidesWindow returns the memory of all keys except the limiter's window.
func besidesWindow(b *testing.B, rdb *redis.Client) (bytes int64) {
	b.Helper()
	ctx := context.Background()
	found := rdb.Scan(ctx, 0, "*", 1000).Iterator()
	for found.Next(ctx) {
		key := found.Val()
		if strings.HasSuffix(key, ":permits") {
			continue
		}
		n, err := rdb.MemoryUsage(ctx, key).Result()
		if err != redis.Nil { //nolint:errorlint // go-redis returns it as it is
			require.NoError(b, err)
		}
		bytes += n
	}
	require.NoError(b, found.Err())
	return bytes
}
