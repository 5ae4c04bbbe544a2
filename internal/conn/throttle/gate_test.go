package throttle

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// startedPerSecond offers calls to a server whose replies all come too late, however few it gets. It returns how many calls
// start per second once the gate has settled.
func startedPerSecond(t *testing.T, rate, offered int) int {
	const settling, length = 3 * time.Second, 5 * time.Second
	var started atomic.Int64
	synctest.Test(t, func(t *testing.T) {
		g, begin := New(Config{Rate: rate, Closed: t.Context().Done(), Log: slog.New(slog.DiscardHandler)}), time.Now()
		var calls sync.WaitGroup
		for ; time.Since(begin) < settling+length; time.Sleep(time.Second / time.Duration(offered)) {
			calls.Go(func() {
				ctx, cancel := context.WithTimeout(t.Context(), usualBudget)
				defer cancel()
				var turn Turn
				if wake := make(chan struct{}, 1); !g.Enter(&turn, WorkOf(ctx, time.Time{}), wake) {
					select {
					case <-wake:
					case <-ctx.Done():
						turn.Cancel()
						return
					}
				}
				if at := time.Since(begin); at >= settling && at < settling+length {
					started.Add(1)
				}
				time.Sleep(2 * usualBudget)
				turn.Done(Outcome{Result: Replied})
			})
		}
		calls.Wait()
	})
	return int(started.Load()) / int(length/time.Second)
}

func TestRateIsNeverShed(t *testing.T) {
	require.Equal(t, 400, startedPerSecond(t, DefaultRate, 400))
	require.InDelta(t, DefaultRate, startedPerSecond(t, DefaultRate, 2000), 5)
	require.Less(t, startedPerSecond(t, 0, 400), 200)
}
