package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
)

// figures are the results of a job.
type figures map[string]float64

// The names of the figures, as shown on the page. Higher is better only for rate.
const (
	rate         = "acquisitions per second"
	commands     = "commands per acquisition"
	longest      = "longest wait, ms"
	delay        = "release to next holder, ms"
	clientCPU    = "client CPU per acquisition, µs"
	redisCPU     = "Redis CPU per acquisition, µs"
	allocations  = "allocations per acquisition"
	allocated    = "bytes allocated per acquisition"
	acquisitions = "acquisitions" // not shown
)

// workload is a scenario on loopback.
type workload struct {
	title       string
	clients     int // each has connections of its own, as if it were a process
	goroutines  int // of each client
	held        time.Duration
	run         func(ctx context.Context, w workload, locks []lockFunc, name string, t time.Duration) (figures, error)
	shows       []string
	isFree      bool // no caller waits, so the contestants use openWhole
	contestants []contestant
	turns       turns
}

// workloads are in the order of the page.
var workloads = []workload{
	{
		title: "one goroutine, free locks", isFree: true, contestants: contestants, turns: shortTurns,
		clients: 1, goroutines: 1, run: useNewNames, shows: []string{rate},
	},
	{
		title: "64 goroutines, free locks", isFree: true, contestants: contestants, turns: shortTurns,
		clients: 1, goroutines: 64, run: useNewNames, shows: []string{rate, clientCPU, redisCPU, allocations, allocated},
	},
	{
		title: "64 goroutines, free permits", isFree: true, contestants: permitContestants, turns: shortTurns,
		clients: 1, goroutines: 64, run: useNewNames, shows: []string{rate, redisCPU, allocations},
	},
	{
		title: "64 goroutines, a quota's Allow", contestants: quotaContestants, turns: shortTurns,
		clients: 1, goroutines: 64, run: allowMany, shows: []string{rate, commands},
	},
	{
		title: "64 goroutines, one lock", contestants: contestants, turns: longTurns,
		clients: 1, goroutines: 64, run: compete, shows: []string{rate, commands},
	},
	{
		title: "4 clients with 16 goroutines each, one lock, held for 1 ms", contestants: contestants, turns: longTurns,
		clients: 4, goroutines: 16, held: time.Millisecond, run: compete, shows: []string{rate, commands, longest},
	},
	{
		title: "handoff to a client that waits", contestants: contestants, turns: longTurns,
		clients: 2, run: handOver, shows: []string{delay},
	},
}

// errTogether reports a violation of mutual exclusion.
var errTogether = errors.New("two held the lock at once")

// useNewNames has all goroutines lock and unlock as often as they can, each time with a new name and a new deadline.
func useNewNames(ctx context.Context, w workload, locks []lockFunc, prefix string, t time.Duration) (figures, error) {
	start := time.Now()
	var calls atomic.Int64
	use := func() error {
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		unlock, err := locks[0](ctx, prefix+strconv.FormatInt(calls.Add(1), 10))
		if err == nil && unlock != nil {
			err = unlock(ctx)
		}
		return err
	}
	var all errgroup.Group
	for range w.goroutines {
		all.Go(func() (err error) {
			for err == nil && time.Since(start) < t {
				err = use()
			}
			return err
		})
	}
	err := errors.Join(all.Wait(), ctx.Err())
	n := float64(calls.Load())
	return figures{acquisitions: n, rate: n / time.Since(start).Seconds()}, err
}

// compete has all goroutines lock and unlock as often as they can.
func compete(ctx context.Context, w workload, locks []lockFunc, name string, t time.Duration) (figures, error) {
	start := time.Now()
	waiting, cancel := context.WithTimeout(ctx, t)
	defer cancel()
	n := len(locks) * w.goroutines
	var holders atomic.Int32
	served, waits := make([]float64, n), make([]time.Duration, n)
	var all errgroup.Group
	for i := range n {
		lock := locks[i%len(locks)]
		all.Go(func() error {
			count, most := 0, time.Duration(0)
			for waiting.Err() == nil {
				waitStart := time.Now()
				unlock, err := lock(waiting, name)
				most = max(most, time.Since(waitStart)) // includes a wait cut off by the end of the run
				if err != nil && waiting.Err() != nil {
					break
				}
				if err != nil {
					return fmt.Errorf("lock: %w", err)
				}
				if holders.Add(1) != 1 {
					return errTogether
				}
				time.Sleep(w.held) // the critical section
				holders.Add(-1)
				if err := unlock(ctx); err != nil {
					return fmt.Errorf("unlock: %w", err)
				}
				count++
			}
			served[i], waits[i] = float64(count), most
			return nil
		})
	}
	err := all.Wait()
	sum := 0.0
	for _, n := range served {
		sum += n
	}
	return figures{acquisitions: sum, rate: sum / time.Since(start).Seconds(), longest: ms(slices.Max(waits))}, err
}

// handOver passes a lock back and forth between two clients: one waits while the other holds it.
func handOver(ctx context.Context, _ workload, locks []lockFunc, name string, t time.Duration) (figures, error) {
	unlock, err := locks[0](ctx, name)
	if err != nil {
		return nil, fmt.Errorf("lock: %w", err)
	}
	var delays []float64
	for start := time.Now(); time.Since(start) < t; {
		var (
			waiter errgroup.Group
			next   func(context.Context) error
			got    time.Time
		)
		lock := locks[(len(delays)+1)%2]
		waiter.Go(func() (err error) {
			next, err = lock(ctx, name)
			got = time.Now()
			return err
		})
		// The critical section is longer than a waiter's retry interval, and random, so that no library is favored.
		time.Sleep(100*time.Millisecond + rand.N(100*time.Millisecond))
		released := time.Now()
		if err := errors.Join(unlock(ctx), waiter.Wait()); err != nil {
			return nil, err
		}
		if got.Before(released) {
			return nil, errTogether
		}
		delays = append(delays, ms(got.Sub(released)))
		unlock = next
	}
	return figures{acquisitions: float64(len(delays)), delay: median(delays)}, unlock(ctx)
}

func ms(d time.Duration) float64 { return d.Seconds() * 1000 }
