package bench

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// Bar: 64 goroutines of one client contend for one lock, each equally often. Throughput is at least 10 times the
// uncontended floor, with at most 0.3 commands per acquisition, and the longest wait is at most 5 times the median.
// A wait lasts from a goroutine's release to its next grant. Figures are medians of the rounds.
func BenchmarkContended64(b *testing.B) {
	const goroutines, each, rounds, alone = 64, 100, 15, 500
	s, f, ctx := newSide(b, server.Options()), newFloor(b), b.Context()
	l := s.Lock("contended")
	for b.Loop() {
		var ratios, spreads []float64
		s.commands.Reset()
		for range rounds {
			start := time.Now()
			for range alone {
				f.pair(ctx, b)
			}
			least := time.Since(start).Seconds() / alone

			var wg sync.WaitGroup
			waits := make([]float64, 0, goroutines*each) // guarded by the lock
			start = time.Now()
			for range goroutines {
				wg.Go(func() {
					since := time.Now()
					for range each {
						h, err := l.Lock(ctx)
						if err == nil {
							now := time.Now()
							waits, since = append(waits, now.Sub(since).Seconds()), now
							err = h.Unlock(ctx)
						}
						if err != nil {
							b.Error(err)
							return
						}
					}
				})
			}
			wg.Wait()
			ratios = append(ratios, least*goroutines*each/time.Since(start).Seconds())
			require.Len(b, waits, goroutines*each, "two were inside at once")
			spreads = append(spreads, slices.Max(waits)/median(waits))
		}
		b.ReportMetric(median(ratios), "of_floor")
		b.ReportMetric(median(spreads), "longest/median_wait")
		b.ReportMetric(float64(s.commands.Total())/(rounds*goroutines*each), "commands/acquisition")
	}
	b.ReportMetric(0, "ns/op")
}

// Bar: 1000 goroutines waiting on 1000 names use one pub/sub connection and at most 100 SUBSCRIBE commands. When
// all are released at once, all acquire within 0.7 of the time that the floor takes for as many names.
func BenchmarkWaiters1000(b *testing.B) {
	const names = 1000
	for b.Loop() {
		srv := redistest.Start(b)
		holder, waiter := newSide(b, srv.Options()), newSide(b, srv.Options())
		look := srv.Client(b)
		ctx := context.Background()
		holds := make([]*holdfast.Hold, names)
		for i := range holds {
			h, err := holder.Lock(fmt.Sprint("waiters-", i)).Lock(ctx)
			require.NoError(b, err)
			holds[i] = h
		}
		got := make(chan time.Time, names)
		var wg sync.WaitGroup
		for i := range names {
			wg.Go(func() {
				h, err := waiter.Lock(fmt.Sprint("waiters-", i)).Lock(ctx)
				if err != nil {
					b.Error(err)
					return
				}
				got <- time.Now()
				if err := h.Unlock(ctx); err != nil {
					b.Error(err)
				}
			})
		}
		eventually(b, "all subscribed", func() bool {
			chans, err := look.PubSubChannels(ctx, "*waiters-*").Result()
			return err == nil && len(chans) == names
		})
		// Each waiter retries once after its subscription is confirmed.
		eventually(b, "all parked", func() bool {
			return waiter.commands.Count("evalsha") >= 2*names
		})
		list, err := look.Do(ctx, "client", "list", "type", "pubsub").Text()
		require.NoError(b, err)
		lines := 0
		for _, c := range list {
			if c == '\n' {
				lines++
			}
		}
		subscribes := serverCalls(b, look, "subscribe")

		f := newFloor(b)
		f.pair(ctx, b)
		start := time.Now()
		for range names {
			f.pair(ctx, b)
		}
		least := time.Since(start)

		start = time.Now()
		for _, h := range holds {
			wg.Go(func() {
				if err := h.Unlock(ctx); err != nil {
					b.Error(err)
				}
			})
		}
		wg.Wait()
		close(got)
		var last time.Duration
		for at := range got {
			last = max(last, at.Sub(start))
		}
		b.ReportMetric(float64(lines), "pubsub_connections")
		b.ReportMetric(float64(subscribes), "SUBSCRIBEs")
		b.ReportMetric(float64(last.Milliseconds()), "ms_until_all_are_in")
		b.ReportMetric(float64(last)/float64(least), "of_floor")
	}
	b.ReportMetric(0, "ns/op")
}
