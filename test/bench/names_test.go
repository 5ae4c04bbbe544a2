package bench

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
)

// Bar: 64 goroutines, each with its own name, reach at least twice the throughput of the single-goroutine floor.
func BenchmarkNames64(b *testing.B) {
	const goroutines, pairs, rounds = 64, 8000, 9
	f := newFloor(b)
	c, err := holdfast.New(server.Client(b))
	require.NoError(b, err)
	b.Cleanup(func() { require.NoError(b, c.Close()) })
	ctx := b.Context()
	ours := func() {
		var wg sync.WaitGroup
		for i := range goroutines {
			l := c.Lock(fmt.Sprint("names-", i))
			wg.Go(func() {
				for range pairs / goroutines {
					pair(ctx, b, l)
				}
			})
		}
		wg.Wait()
	}
	ours()
	for b.Loop() {
		var ratios, times []float64
		for range rounds {
			start := time.Now()
			for range pairs / 4 {
				f.pair(ctx, b)
			}
			least := time.Since(start) * 4
			start = time.Now()
			ours()
			took := time.Since(start)
			ratios = append(ratios, float64(least)/float64(took))
			times = append(times, float64(took)/pairs)
		}
		b.ReportMetric(median(ratios), "of_floor")
		b.ReportMetric(median(times)/1e3, "µs/pair")
	}
	b.ReportMetric(0, "ns/op")
}
