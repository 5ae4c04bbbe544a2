package redisson_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/redisson"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

const (
	turnsCallers = 16 // of each side
	turnsTime    = 10 * time.Second
	turnsHeld    = time.Millisecond
)

// turns is how often a client held a lock, and its longest gap between holds.
type turns struct {
	served  int64
	longest time.Duration
}

// Target: two clients and two JVMs, with 16 callers each, contend for one name and hold it for 1 ms. Each JVM gets at
// least half of an equal share, and nobody starves for more than a second.
func BenchmarkTurns(b *testing.B) {
	for b.Loop() {
		srv := redistest.Start(b)
		sides := make([]func() turns, 0, 4)
		for range 2 {
			j := redisson.Start(b, home, redisson.Config{Version: newest, Addrs: []string{srv.Addr()}})
			lock := j.Owner(b, "turns").Object("Lock", "turns")
			require.NoError(b, lock.Call("turns", 1, 0, 100).Err()) // its classes are loaded now
			sides = append(sides, func() turns {
				got := redisson.Get[[]int64](lock.Call("turns", turnsCallers, turnsHeld.Milliseconds(), turnsTime.Milliseconds()))
				return turns{got[0], time.Duration(got[1]) * time.Millisecond}
			})
			c, err := holdfast.Open(srv.URL())
			require.NoError(b, err)
			b.Cleanup(func() { require.NoError(b, c.Close()) })
			sides = append(sides, func() turns { return takeTurns(b, c.Lock("turns")) })
		}
		got := make([]turns, len(sides))
		var wg sync.WaitGroup
		for i, side := range sides {
			wg.Go(func() { got[i] = side() })
		}
		wg.Wait()
		all, longest := int64(0), time.Duration(0)
		for _, t := range got {
			all += t.served
			longest = max(longest, t.longest)
		}
		for i, t := range got {
			b.ReportMetric(float64(t.served)/float64(all)*float64(len(got)), fmt.Sprintf("%s%d/equal_share", []string{"java", "go"}[i%2], i/2+1))
		}
		b.ReportMetric(float64(all)/turnsTime.Seconds(), "acquisitions/s")
		b.ReportMetric(float64(longest.Milliseconds()), "ms_longest_without")
	}
	b.ReportMetric(0, "ns/op")
}

// takeTurns has goroutines acquire a lock in a loop.
func takeTurns(b *testing.B, l holdfast.Locker) (t turns) {
	ctx, cancel := context.WithTimeout(b.Context(), turnsTime)
	defer cancel()
	last := time.Now()
	var mu sync.Mutex
	var wg sync.WaitGroup
	for range turnsCallers {
		wg.Go(func() {
			for {
				h, err := l.Lock(ctx)
				if err != nil {
					return // the deadline has passed
				}
				mu.Lock()
				now := time.Now()
				t.served, t.longest, last = t.served+1, max(t.longest, now.Sub(last)), now
				mu.Unlock()
				time.Sleep(turnsHeld) // real time: the work that the lock is for
				if err := h.Unlock(context.Background()); err != nil {
					b.Error(err)
				}
			}
		})
	}
	wg.Wait()
	return t
}
