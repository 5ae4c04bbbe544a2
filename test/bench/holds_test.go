package bench

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/task"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// Bar: 5000 renewed holds with a lease of 6 s, kept for 30 s, take at most 26 commands a second. The rate is the
// same in the first and last 10 s, also after 100,000 earlier pairs. No hold is lost, the number of goroutines
// doesn't depend on the number of holds, and the heap stays flat at no more than 1.2 KB per hold.
func BenchmarkHolds5000(b *testing.B) {
	const holds = 5000
	for b.Loop() {
		s := newSide(b, redistest.Start(b).Options(), holdfast.WithLease(6*time.Second))
		ctx := context.Background()
		for i := range 100_000 {
			pair(ctx, b, s.Lock(fmt.Sprint("before-", i%100)))
		}
		// Renewals use a few connections of 64 KB each, however many holds there are. Open them before measuring.
		require.NoError(b, errors.Join(task.Each(8, 8, func(int) error {
			_, err := s.rdb.Pipelined(ctx, func(p redis.Pipeliner) error { return p.Do(ctx, "wait", 1, 100).Err() })
			return err
		})...))
		goroutines, heap := runtime.NumGoroutine(), liveHeap()
		hs := make([]*holdfast.Hold, holds)
		for i := range hs {
			h, err := s.Lock(fmt.Sprint("holds-", i)).Lock(ctx)
			require.NoError(b, err)
			hs[i] = h
		}
		b.ReportMetric(float64(liveHeap()-heap)/holds, "B/hold")

		var perTenSeconds []int64
		var most atomic.Int64
		tick := time.NewTicker(100 * time.Millisecond)
		for range 3 {
			s.commands.Reset()
			for range 100 {
				<-tick.C
				most.Store(max(most.Load(), int64(runtime.NumGoroutine())))
			}
			perTenSeconds = append(perTenSeconds, s.commands.Total())
			b.ReportMetric(float64(liveHeap()-heap)/holds, fmt.Sprintf("B/hold_after_%d0s", len(perTenSeconds)))
		}
		tick.Stop()
		lost := 0
		for _, h := range hs {
			if h.Context().Err() != nil {
				lost++
			}
			require.NoError(b, h.Unlock(ctx))
		}
		b.ReportMetric(float64(perTenSeconds[0])/10, "commands/s_first")
		b.ReportMetric(float64(perTenSeconds[2])/10, "commands/s_last")
		b.ReportMetric(float64(most.Load()-int64(goroutines)), "goroutines_more")
		b.ReportMetric(float64(lost), "lost")
	}
	b.ReportMetric(0, "ns/op")
}
