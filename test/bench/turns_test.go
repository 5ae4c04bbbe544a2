package bench

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

const (
	turnsRole    = "turns "
	turnsCallers = 16 // of each process
	turnsTime    = 10 * time.Second
	turnsHeld    = time.Millisecond
)

// Bar: 4 processes of 16 goroutines contend for one lock and hold it for 1 ms. Throughput is at least 0.95 of the
// uncontended floor, with at most 1.5 commands per acquisition. The busiest process acquires at most 1.4 times as
// often as the idlest, and 99% of the waits take at most 250 ms.
func BenchmarkTurns(b *testing.B) {
	const processes = 4
	for b.Loop() {
		f := newFloor(b)
		alone, start := 0, time.Now()
		for ; time.Since(start) < turnsTime/4; alone++ {
			f.hold(b.Context(), b, turnsHeld)
		}
		least := float64(alone) / time.Since(start).Seconds()

		srv := redistest.Start(b)
		cmds, outs := make([]*exec.Cmd, processes), make([]*json.Decoder, processes)
		for i := range outs {
			cmd, out := startChild(b, turnsRole+srv.URL())
			cmds[i], outs[i] = cmd, json.NewDecoder(out)
		}
		var waits []time.Duration
		var served []int
		for i, out := range outs {
			var its []time.Duration
			require.NoError(b, out.Decode(&its))
			require.NoError(b, cmds[i].Wait())
			waits, served = append(waits, its...), append(served, len(its))
		}
		slices.Sort(waits)
		rdb := srv.Client(b)
		sent := serverCalls(b, rdb, "evalsha") + serverCalls(b, rdb, "eval") + serverCalls(b, rdb, "subscribe") + serverCalls(b, rdb, "unsubscribe")
		b.ReportMetric(float64(len(waits))/turnsTime.Seconds()/least, "of_floor")
		b.ReportMetric(float64(sent)/float64(len(waits)), "commands/acquisition")
		b.ReportMetric(float64(slices.Max(served))/float64(slices.Min(served)), "busiest/idlest")
		b.ReportMetric(float64(waits[len(waits)*99/100].Milliseconds()), "ms_99%")
		b.ReportMetric(float64(waits[len(waits)-1].Milliseconds()), "ms_longest")
	}
	b.ReportMetric(0, "ns/op")
}

// turnsChild is one process: it prints how long each of its acquisitions took.
func turnsChild(url string) int {
	c, err := holdfast.Open(url)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	ctx, cancel := context.WithTimeout(context.Background(), turnsTime)
	defer cancel()
	waits := make([][]time.Duration, turnsCallers)
	var wg sync.WaitGroup
	for i := range waits {
		wg.Go(func() {
			for l := c.Lock("turns"); ; {
				waitStart := time.Now()
				h, err := l.Lock(ctx)
				if err != nil {
					return // the run has ended
				}
				waits[i] = append(waits[i], time.Since(waitStart))
				time.Sleep(turnsHeld) // the critical section
				if err := h.Unlock(context.Background()); err != nil {
					fmt.Fprintln(os.Stderr, err)
				}
			}
		})
	}
	wg.Wait()
	if err := json.NewEncoder(os.Stdout).Encode(slices.Concat(waits...)); err != nil || c.Close() != nil {
		return 1
	}
	return 0
}

// Bar: 64 goroutines of one client acquire and release one of 64 permits at least 5 times as often as a single
// goroutine, with at most half a command per pair.
func BenchmarkPermits64(b *testing.B) {
	const goroutines, pairs = 64, 20_000
	s := newSide(b, server.Options())
	permits := s.Semaphore("permits")
	require.NoError(b, permits.AddPermits(b.Context(), goroutines))
	work := func(goroutines int) (each time.Duration) {
		start := time.Now()
		var wg sync.WaitGroup
		for range goroutines {
			wg.Go(func() {
				for range pairs / goroutines {
					if err := permits.Acquire(b.Context(), 1); err != nil {
						b.Error(err)
						return
					}
					if err := permits.Release(b.Context(), 1); err != nil {
						b.Error(err)
					}
				}
			})
		}
		wg.Wait()
		return time.Since(start) / pairs
	}
	for b.Loop() {
		alone := work(1)
		s.commands.Reset()
		all := work(goroutines)
		b.ReportMetric(float64(alone)/float64(all), "times_one")
		b.ReportMetric(float64(s.commands.Total())/pairs, "commands/pair")
		b.ReportMetric(float64(all)/1e3, "µs/pair")
	}
	b.ReportMetric(0, "ns/op")
}
