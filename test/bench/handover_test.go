package bench

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
)

// Bar: with half a millisecond of latency each way, an uncontended lock costs no more than its two commands: at
// least 0.97 of the floor.
func BenchmarkDistant(b *testing.B) {
	const rounds, pairs, trip = 20, 50, time.Millisecond
	for b.Loop() {
		proxy := faultproxy.New(b, server.Addr())
		proxy.SetLatency(trip, trip)
		s, f := newSide(b, &redis.Options{Addr: proxy.Addr(), ContextTimeoutEnabled: true}), newFloor(b) // as Open does
		f.rdb = redis.NewClient(&redis.Options{Addr: proxy.Addr()})
		l := s.Lock("distant")
		pair(b.Context(), b, l)
		f.pair(b.Context(), b)
		var ratios []float64
		for range rounds {
			start := time.Now()
			for range pairs {
				f.pair(b.Context(), b)
			}
			least := time.Since(start)
			start = time.Now()
			for range pairs {
				pair(b.Context(), b, l)
			}
			ratios = append(ratios, float64(least)/float64(time.Since(start)))
		}
		require.NoError(b, f.rdb.Close())
		b.ReportMetric(median(ratios), "of_floor")
	}
	b.ReportMetric(0, "ns/op")
}

const handOverRole = "hand-over "

// Bar: the time from one process's Unlock to the grant of a waiter in another is at most 2.5 times that of a waiter
// that polls without delay.
func BenchmarkHandOver(b *testing.B) {
	const rounds = 300
	holder, f, ctx := newSide(b, server.Options()), newFloor(b), b.Context()
	_, out := startChild(b, handOverRole+server.Addr())
	grants := json.NewDecoder(out)
	// handOver makes the other process wait in one of the two ways, and returns the microseconds until it acquires
	// the lock.
	handOver := func(way string, release func() error) float64 {
		callsBefore := serverCalls(b, f.rdb, "evalsha")
		require.NoError(b, f.rdb.RPush(ctx, "hand-over:way", way).Err())
		eventually(b, "it waits", func() bool { return serverCalls(b, f.rdb, "evalsha") >= callsBefore+2 })
		released, granted := time.Now(), time.Time{}
		require.NoError(b, release())
		require.NoError(b, grants.Decode(&granted))
		return float64(granted.Sub(released).Microseconds())
	}
	for b.Loop() {
		var notified, spinning []float64
		for range rounds {
			hold, err := holder.Lock("hand-over").Lock(ctx)
			require.NoError(b, err)
			notified = append(notified, handOver("notified", func() error { return hold.Unlock(ctx) }))

			require.NoError(b, f.lock.Run(ctx, f.rdb, []string{"floor"}, "owner", 30000).Err())
			spinning = append(spinning, handOver("spinning", func() error {
				return f.unlock.Run(ctx, f.rdb, []string{"floor", "channel"}, "owner").Err()
			}))
		}
		b.ReportMetric(median(notified), "µs")
		b.ReportMetric(median(notified)/median(spinning), "of_spinning")
	}
	b.ReportMetric(0, "ns/op")
}

// handOverChild is the process that waits. It prints the time of each grant, until it is killed.
func handOverChild(addr string) int {
	ctx, f := context.Background(), floorOn(redis.NewClient(&redis.Options{Addr: addr}))
	c, err := holdfast.Open("redis://" + addr)
	for err == nil {
		var way []string
		var granted time.Time
		switch way, err = f.rdb.BLPop(ctx, 0, "hand-over:way").Result(); {
		case err != nil:
		case way[1] == "notified":
			var hold *holdfast.Hold
			if hold, err = c.Lock("hand-over").Lock(ctx); err == nil {
				granted, err = time.Now(), hold.Unlock(ctx)
			}
		default:
			for n := 0; n == 0 && err == nil; {
				n, err = f.lock.Run(ctx, f.rdb, []string{"floor"}, "next", 30000).Int()
			}
			granted, err = time.Now(), errors.Join(err, f.unlock.Run(ctx, f.rdb, []string{"floor", "channel"}, "next").Err())
		}
		if err == nil {
			err = json.NewEncoder(os.Stdout).Encode(granted)
		}
	}
	fmt.Fprintln(os.Stderr, err)
	return 1
}
