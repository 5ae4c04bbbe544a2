package primitives

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
)

var linkDelays = []time.Duration{time.Millisecond, 20 * time.Millisecond, 100 * time.Millisecond}

// distantClient starts a process that breaks deadlocks, and whose commands take the given round trip.
func (s scene) distantClient(label string, delay time.Duration) *holdfast.Client {
	c := s.client(label, holdfast.WithDeadlockBreaking())
	s.Link(c).RoundTrip = delay
	return c
}

// repeat runs each call in a loop of its own, until stop is called.
func (s scene) repeat(calls ...func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(s.Ctx)
	var loops sync.WaitGroup
	for _, call := range calls {
		loops.Go(func() {
			for ctx.Err() == nil {
				call(ctx)
			}
		})
	}
	return func() { cancel(); loops.Wait() }
}

// Callers nest locks of all kinds and creations in one order, and often give up.
func TestOrderedCallersOnSlowLinksAreNoVictims(t *testing.T) {
	t.Parallel()
	type step func(context.Context, *holdfast.Client, func(context.Context) error) error
	locking := func(of func(*holdfast.Client, string) holdfast.Locker, name string) step {
		return func(ctx context.Context, c *holdfast.Client, f func(context.Context) error) error {
			return of(c, name).Do(ctx, f)
		}
	}
	reader := func(c *holdfast.Client, name string) holdfast.Locker { return c.RWLock(name).Read() }
	ensure := func(ctx context.Context, c *holdfast.Client, f func(context.Context) error) error {
		return ensureMissing(ctx, c, "entry", f)
	}
	levels := [][]step{
		{locking(reader, "a"), locking(reader, "a"), locking(lockKinds["write"], "a")},
		{ensure},
		{locking(plain, "b")},
		{locking(reader, "c"), locking(lockKinds["write"], "c")},
		{locking(lockKinds["fair"], "d")},
	}
	playSerially(t, func(s scene) {
		var completed atomic.Int64
		var callers []func(context.Context)
		for p := range 6 {
			c := s.distantClient(fmt.Sprint("p", p), linkDelays[p%len(linkDelays)])
			for i := range 3 {
				random := rand.New(rand.NewPCG(uint64(p), uint64(i)))
				callers = append(callers, func(ctx context.Context) {
					work := time.Duration(random.IntN(2500)) * time.Millisecond
					f := func(context.Context) error { time.Sleep(work); completed.Add(1); return nil }
					for _, level := range slices.Backward(levels) {
						if take, inner := level[random.IntN(len(level))], f; random.IntN(2) == 0 {
							f = func(ctx context.Context) error { return take(ctx, c, inner) }
						}
					}
					ctx, cancel := context.WithTimeout(ctx, time.Duration(1+random.IntN(15))*time.Second)
					defer cancel()
					assert.NotErrorIs(s, f(ctx), holdfast.ErrDeadlock)
				})
			}
		}
		onCall, stop := s.client("on-call"), s.repeat(callers...)
		defer time.Sleep(time.Minute) // the creations end
		defer stop()
		for range 20 {
			time.Sleep(3100 * time.Millisecond)
			require.Empty(s, s.waits(onCall).Deadlocks)
		}
		require.Empty(s, s.found())
		require.Greater(s, completed.Load(), int64(20))
	})
}

func TestReaderBehindWritersOnSlowLinks(t *testing.T) {
	t.Parallel()
	for _, delay := range linkDelays {
		for _, processes := range sized([]int{1, 10}, []int{1}) {
			for _, deadline := range []time.Duration{1300 * time.Millisecond, 5 * time.Second} {
				t.Run(fmt.Sprintf("%v/%d processes/%v", delay, processes, deadline), func(t *testing.T) {
					playSerially(t, func(s scene) {
						var writers *arrivingWriters
						tangle := s.readerBehindWriters(s.distantClient("a", delay), s.distantClient("b", 100*time.Millisecond), func() {
							writers = s.arrivingWriters(processes, deadline)
							time.Sleep(time.Second)
						})
						defer writers.stop()
						first, took := <-tangle.results, time.Since(tangle.closedAt)
						second := <-tangle.results
						require.Less(s, took, 5*time.Second+delay)
						require.ErrorIs(s, errors.Join(first, second), holdfast.ErrDeadlock)
						require.True(s, first == nil || second == nil, "one victim ends the cycle")
						require.Zero(s, writers.victims.Load())
					})
				})
			}
		}
	}
}

func TestHungHolderIsStalledWhileCallersGiveUp(t *testing.T) {
	t.Parallel()
	for kind, of := range lockKinds {
		t.Run(kind, func(t *testing.T) {
			playSerially(t, func(s scene) {
				onCall := s.client("on-call")
				s.must(of(s.distantClient("hung", 100*time.Millisecond), "x").Lock(s.Ctx))
				time.Sleep(pastStalled)
				var callers []func(context.Context)
				for p, delay := range linkDelays {
					l := of(s.distantClient(fmt.Sprint("p", p), delay), "x")
					timeout := time.Duration(p+1) * 2 * time.Second // they give up in turn: only reports show a spin lock's waiters
					callers = append(callers, func(ctx context.Context) {
						ctx, cancel := context.WithTimeout(ctx, timeout)
						defer cancel()
						timeout = 6 * time.Second
						assert.Error(s, l.Do(ctx, nothing))
					})
				}
				defer s.repeat(callers...)()
				time.Sleep(3 * time.Second)
				verdicts := make(map[string]int)
				for range 30 {
					time.Sleep(370 * time.Millisecond)
					verdicts[s.verdict(onCall, "x")]++
				}
				require.Equal(s, map[string]int{"stalled": 30}, verdicts)
			})
		})
	}
}

// The holder of x waits for an entry whose creation needs y, and the holder of y waits for x. If a creation fails,
// another caller begins the next.
func TestCycleThroughAPopularEntryIsBroken(t *testing.T) {
	t.Parallel()
	for _, delay := range linkDelays {
		t.Run(delay.String(), func(t *testing.T) {
			playSerially(t, func(s scene) {
				a, b, api := s.distantClient("a", delay), s.distantClient("b", delay), s.distantClient("api", time.Millisecond)
				needY := func(c *holdfast.Client) func(context.Context) error {
					return func(ctx context.Context) error {
						time.Sleep(1500 * time.Millisecond) // so that this wait closes the cycle
						return c.Lock("y").Do(ctx, nothing)
					}
				}
				x, y := s.must(a.Lock("x").Lock(s.Ctx)), s.must(b.Lock("y").Lock(s.Ctx))
				tangle := &tangle{results: make(chan error, 2)}
				go func() { tangle.results <- errors.Join(b.Lock("x").Do(y.Context(), nothing), y.Unlock(s.Ctx)) }()
				var victims atomic.Int64
				request := func(ctx context.Context) {
					if errors.Is(ensureMissing(ctx, api, "entry", needY(api)), holdfast.ErrDeadlock) {
						victims.Add(1)
					}
					time.Sleep(time.Second)
				}
				stop := s.repeat(request, request, request)
				defer stop()
				time.Sleep(time.Second)
				go func() {
					tangle.results <- errors.Join(ensureMissing(x.Context(), a, "entry", needY(a)), x.Unlock(s.Ctx))
				}()
				time.Sleep(30 * time.Second)
				assert.Len(s, tangle.results, 2)
				assert.Zero(s, victims.Load())
			})
		})
	}
}

// One permit is held for long. The other changes hands too fast to be reported, and is free while a reply travels.
func TestSemaphoreWithALongQueueIsNotStalled(t *testing.T) {
	play(t, func(s scene) {
		onCall := s.client("on-call")
		_, err := onCall.ExpirableSemaphore("pool").WithDefault(2).Acquire(s.Ctx)
		require.NoError(s, err)
		var jobs []func(context.Context)
		for p := range 3 {
			pool := s.distantClient(fmt.Sprint("p", p), 100*time.Millisecond).ExpirableSemaphore("pool").WithDefault(2)
			for range 30 {
				jobs = append(jobs, func(ctx context.Context) { // an error means that ctx has ended
					_ = pool.Do(ctx, func(context.Context) error { time.Sleep(500 * time.Millisecond); return nil })
				})
			}
		}
		defer s.repeat(jobs...)()
		time.Sleep(pastStalled)
		verdicts := make(map[string]int)
		for range 60 {
			time.Sleep(130 * time.Millisecond)
			verdicts[s.verdict(onCall, "pool")]++
		}
		require.Zero(s, verdicts["stalled"], verdicts)
	})
}
