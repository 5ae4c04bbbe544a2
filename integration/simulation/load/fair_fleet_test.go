package load

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/testkit/load"
)

// workers are processes that each take a lock in a loop.
type workers struct {
	grants   []atomic.Int64 // by process
	commands atomic.Int64   // on all servers, except those that set up a connection
}

// startWorkers starts n processes, which run until the test ends.
func startWorkers(t *testing.T, w *world, n int, work time.Duration, lock func(process) locker) *workers {
	f := &workers{grants: make([]atomic.Int64, n)}
	for _, s := range w.Servers {
		s.AfterCommand(func(command []string) {
			if !strings.EqualFold(command[0], "hello") {
				f.commands.Add(1)
			}
		})
	}
	var loops sync.WaitGroup
	t.Cleanup(loops.Wait)
	for i := range n {
		l := lock(w.process(referenceTrip))
		loops.Go(func() {
			for t.Context().Err() == nil {
				err := l.Do(t.Context(), func(context.Context) error {
					f.grants[i].Add(1)
					time.Sleep(work)
					return nil
				})
				if t.Context().Err() == nil && !assert.NoError(t, err) {
					return
				}
			}
		})
	}
	return f
}

// check measures for d. Every process must get a grant, and none more than twice an equal share. A grant may cost 10
// commands for each member of the lock, and each process half a command a second for polls and reports.
func (f *workers) check(t *testing.T, d time.Duration, members int) {
	f.commands.Store(0)
	for i := range f.grants {
		f.grants[i].Store(0)
	}
	time.Sleep(d)
	var grants float64
	each := make([]float64, len(f.grants))
	for i := range each {
		each[i] = float64(f.grants[i].Load())
		grants += each[i]
	}
	commands := float64(f.commands.Load())
	t.Logf("%.0f grants in %v, %.0f to %.0f each; %.1f commands a grant", grants, d, slices.Min(each), slices.Max(each), commands/grants)
	assert.Positive(t, slices.Min(each))
	assert.LessOrEqual(t, slices.Max(each), 2*grants/float64(len(each)))
	assert.LessOrEqual(t, commands, 10*float64(members)*grants+0.5*float64(len(each))*d.Seconds())
}

// fleetSizes returns the numbers of processes with which the cost of a grant is measured.
func fleetSizes() []int {
	if *largeFleets {
		return []int{10, 100, 500}
	}
	return []int{10, 100}
}

func TestFairLockCostsTheSameInAnyFleet(t *testing.T) {
	for _, clients := range fleetSizes() {
		t.Run(fmt.Sprint("clients=", clients), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				const work = 10 * time.Millisecond
				round := time.Duration(clients) * (work + 2*referenceTrip)
				f := startWorkers(t, newWorld(t, 1), clients, work, fairLock)
				time.Sleep(200 * time.Millisecond)
				f.check(t, round+500*time.Millisecond, 1)
			})
		})
	}
}

// lockServedUnderOverload returns how many requests a second are served if they have deadlines, and are spread over clients.
func lockServedUnderOverload(t *testing.T, servers, clients int, lock func(process) locker) (served float64) {
	synctest.Test(t, func(t *testing.T) {
		const work = 50 * time.Millisecond
		w := newWorld(t, servers)
		locks := make([]locker, clients)
		for i := range locks {
			locks[i] = lock(w.process(referenceTrip))
		}
		plan := load.Plan{
			Seed: 1, Rate: overloadFactor * perSecond(work), Work: work, Limit: load.Deadline, Holders: 1,
			Warmup: 2 * load.Timeout, Window: 30 * time.Second, // over 5 s, the share of a multi lock varies by a tenth
		}
		result, err := load.Run(t.Context(), plan, func(ctx context.Context, r load.Request) error {
			return unexpected(ctx, locks[r.Index%clients].Do(ctx, r.Work))
		})
		require.NoError(t, err)
		t.Logf("clients=%d: %v", clients, result)
		served = result.Served
	})
	return served
}

func TestOverloadedFairLockServesAFleet(t *testing.T) {
	one := lockServedUnderOverload(t, 1, 1, fairLock)
	for _, clients := range []int{20, 200} {
		assert.GreaterOrEqual(t, lockServedUnderOverload(t, 1, clients, fairLock), 0.75*one, "%d clients", clients)
	}
}

func TestFairWaiterNearItsDeadlineGoesLast(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 1)
		h, err := fairLock(w.process(referenceTrip)).Lock(t.Context())
		require.NoError(t, err)
		served := make(chan time.Duration, 2)
		var calls sync.WaitGroup
		for _, timeout := range []time.Duration{time.Second, time.Hour} {
			l := fairLock(w.process(referenceTrip))
			calls.Go(func() {
				ctx, cancel := context.WithTimeout(t.Context(), timeout)
				defer cancel()
				assert.NoError(t, l.Do(ctx, func(context.Context) error { served <- timeout; return nil }))
			})
			time.Sleep(100 * time.Millisecond)
		}
		time.Sleep(780 * time.Millisecond)
		require.NoError(t, h.Unlock(t.Context()))
		calls.Wait()
		require.Len(t, served, 2, "it still gets a lock that nobody else wants")
		require.Equal(t, time.Hour, <-served)
	})
}
