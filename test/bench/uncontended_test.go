package bench

import (
	"context"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
)

// floor is the minimal Redis lock: plain go-redis with one small script to lock and one to unlock.
type floor struct {
	rdb          *redis.Client
	lock, unlock *redis.Script
}

func newFloor(b testing.TB) *floor {
	return &floor{
		rdb: server.Client(b),
		lock: redis.NewScript(`
			if redis.call('EXISTS', KEYS[1]) == 1 then return 0 end
			redis.call('HSET', KEYS[1], ARGV[1], 1)
			redis.call('PEXPIRE', KEYS[1], ARGV[2])
			return 1`),
		unlock: redis.NewScript(`
			if redis.call('HEXISTS', KEYS[1], ARGV[1]) == 0 then return 0 end
			redis.call('DEL', KEYS[1])
			redis.call('PUBLISH', KEYS[2], '0')
			return 1`),
	}
}

func (f *floor) pair(ctx context.Context, b testing.TB) {
	if n, err := f.lock.Run(ctx, f.rdb, []string{"floor"}, "owner", 30000).Int(); n != 1 || err != nil {
		b.Fatal(n, err)
	}
	if n, err := f.unlock.Run(ctx, f.rdb, []string{"floor", "channel"}, "owner").Int(); n != 1 || err != nil {
		b.Fatal(n, err)
	}
}

func pair(ctx context.Context, b testing.TB, l holdfast.Locker) {
	h, err := l.Lock(ctx)
	if err != nil {
		b.Fatal(err)
	}
	if err := h.Unlock(ctx); err != nil {
		b.Fatal(err)
	}
}

// A free lock beside the floor, for profiles and benchstat.
func BenchmarkLockUnlock(b *testing.B) {
	b.Run("holdfast", func(b *testing.B) {
		l := newClient(b, server).Lock("lock-unlock")
		b.ReportAllocs()
		for b.Loop() {
			pair(context.Background(), b, l)
		}
	})
	b.Run("holdfast, cancelable", func(b *testing.B) {
		ctx := b.Context()
		l := newClient(b, server).Lock("lock-unlock-cancelable")
		b.ReportAllocs()
		for b.Loop() {
			pair(ctx, b, l)
		}
	})
	b.Run("floor", func(b *testing.B) {
		f := newFloor(b)
		b.ReportAllocs()
		for b.Loop() {
			f.pair(context.Background(), b)
		}
	})
}

// Bar: reports cost a free lock at most 3 % of its speed. The clients take turns, and the median ratio counts.
func BenchmarkCostOfReports(b *testing.B) {
	const rounds, pairs = 151, 100
	timed := func(opts ...holdfast.Option) func() float64 {
		l := newClient(b, server, opts...).Lock("cost-of-reports")
		return func() float64 {
			start := time.Now()
			for range pairs {
				pair(context.Background(), b, l)
			}
			return time.Since(start).Seconds()
		}
	}
	with, without := timed(), timed(holdfast.WithoutReports())
	for b.Loop() {
		ratios := make([]float64, rounds)
		for i := range ratios {
			first, a, c, last := without(), with(), with(), without()
			ratios[i] = (first + last) / (a + c)
		}
		b.ReportMetric(median(ratios), "speed/without")
	}
	b.ReportMetric(0, "ns/op")
}
