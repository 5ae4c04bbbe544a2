package primitives

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/rlock"
)

// pair is a caller that holds outer and then wants inner.
type pair struct{ outer, inner holdfast.Locker }

// tangle is callers that each hold one lock and wait for another.
type tangle struct {
	results        chan error
	closedAt       time.Time // when the last wait began
	holdAt, waitAt string
}

// tangle starts the callers. Their waits begin 330 ms apart, so that the clients report at different times.
func (s scene) tangle(inside func(*holdfast.Hold) context.Context, pairs ...pair) *tangle {
	t := &tangle{results: make(chan error, len(pairs))}
	var holds []*holdfast.Hold
	for _, p := range pairs {
		time.Sleep(170 * time.Millisecond)
		t.holdAt = lineBelow()
		holds = append(holds, s.must(p.outer.Lock(s.Ctx)))
	}
	var started sync.WaitGroup
	for i, p := range pairs {
		time.Sleep(330 * time.Millisecond)
		started.Add(1)
		go func() {
			t.waitAt = lineBelow()
			wait := func() (*holdfast.Hold, error) { started.Done(); return p.inner.Lock(inside(holds[i])) }
			h, err := wait()
			if err == nil {
				err = h.Unlock(s.Ctx)
			}
			t.results <- errors.Join(err, holds[i].Unlock(s.Ctx))
		}()
		started.Wait()
	}
	t.closedAt = time.Now()
	return t
}

// victims waits for all callers, and returns the errors of those that failed.
func (t *tangle) victims() (failed []error) {
	for range cap(t.results) {
		if err := <-t.results; err != nil {
			failed = append(failed, err)
		}
	}
	return failed
}

// ring returns n callers, each of which wants the lock of the next.
func ring(n int, client func(i int) *holdfast.Client, of func(*holdfast.Client, string) holdfast.Locker) (pairs []pair) {
	for i := range n {
		c := client(i)
		pairs = append(pairs, pair{of(c, fmt.Sprint("lock", i)), of(c, fmt.Sprint("lock", (i+1)%n))})
	}
	return pairs
}

var plain = lockKinds["plain"]

func TestOneWaiterOfACycleFails(t *testing.T) {
	t.Parallel()
	for kind, of := range lockKinds {
		for n := 2; n <= 5; n++ {
			for _, processes := range []int{1, n} {
				t.Run(fmt.Sprintf("%s/%d locks/%d processes", kind, n, processes), func(t *testing.T) {
					playSerially(t, func(s scene) {
						var clients []*holdfast.Client
						for i := range processes {
							clients = append(clients, s.client(fmt.Sprint("p", i), holdfast.WithDeadlockBreaking()))
						}
						tangle := s.tangle((*holdfast.Hold).Context, ring(n, func(i int) *holdfast.Client { return clients[i%processes] }, of)...)
						victims := tangle.victims()
						require.Less(s, time.Since(tangle.closedAt), 5*time.Second)
						require.Len(s, victims, 1)
						require.ErrorIs(s, victims[0], holdfast.ErrDeadlock)
						require.ErrorContains(s, victims[0], fmt.Sprintf(`p%d waits at %s for "lock0"`, processes-1, tangle.waitAt))

						require.NotEmpty(s, s.logged(`level=ERROR msg="holdfast: deadlock"`))
						steps := s.found()[0].Deadlock.Steps
						require.Len(s, steps, n)
						for i, w := range steps {
							require.Equal(s, tangle.waitAt, w.Where)
							require.Equal(s, tangle.holdAt, w.BlockedBy[0].Where)
							require.Equal(s, steps[(i+1)%n].Client, w.BlockedBy[0].Client)
						}
					})
				})
			}
		}
	}
}

// Each client takes a snapshot once a second, counted from its first hold. Detection is slowest if the waits begin
// just after a snapshot, and the clients take theirs less than a round trip apart.
func TestDeadlockIsBrokenInTimeAtEveryPhase(t *testing.T) {
	t.Parallel()
	const ms = time.Millisecond
	phases := []time.Duration{0, ms / 10, ms, 2 * ms, 3 * ms, 500 * ms, 997 * ms, 998 * ms, 999 * ms}
	var slowest time.Duration
	for _, betweenClients := range sized(phases, phases[:1]) {
		for _, beforeWaits := range phases {
			playSerially(t, func(s scene) {
				a, b := s.client("a", holdfast.WithDeadlockBreaking()), s.client("b")
				for _, c := range []*holdfast.Client{a, b} { // load the scripts, and let the reporter go idle
					h := s.must(c.Lock("warm-up").Lock(s.Ctx))
					time.Sleep(3 * time.Second)
					require.NoError(s, h.Unlock(s.Ctx))
				}
				time.Sleep(time.Minute)

				start := time.Now()
				closedAt := start.Add(3*time.Second + beforeWaits)
				tangle := &tangle{results: make(chan error, 2)}
				cross := func(c *holdfast.Client, outer, inner string) {
					tangle.results <- c.Lock(outer).Do(s.Ctx, func(ctx context.Context) error {
						time.Sleep(time.Until(closedAt))
						return c.Lock(inner).Do(ctx, func(context.Context) error { return nil })
					})
				}
				go cross(a, "x", "y")
				time.Sleep(betweenClients)
				go cross(b, "y", "x")
				require.Len(s, tangle.victims(), 1)
				slowest = max(slowest, time.Since(closedAt))
			})
		}
	}
	t.Log("slowest:", slowest)
	require.Less(t, slowest, 5*time.Second+bubble.Moment)
}

func TestDeadlockIsReportedOnceAndNotBrokenByDefault(t *testing.T) {
	play(t, func(s scene) {
		tangle := s.tangle((*holdfast.Hold).Context, ring(3, func(i int) *holdfast.Client { return s.client(fmt.Sprint("p", i)) }, plain)...)
		time.Sleep(5*time.Second - time.Millisecond)
		require.Len(s, s.found(), 3, "one event for each client")
		time.Sleep(2 * time.Minute)
		require.Len(s, s.found(), 3)
		require.Len(s, s.logged("holdfast: deadlock"), 3)
		require.Empty(s, tangle.results)

		reader := s.client("reader")
		deadlocks := s.waits(reader).Deadlocks
		require.Len(s, deadlocks, 1)
		require.False(s, deadlocks[0].Possible)
		info, err := reader.Inspect(s.Ctx, "lock1")
		require.NoError(s, err)
		require.True(s, info.IsDeadlocked())
	})
}

func TestVictimIsAClientThatAllowsIt(t *testing.T) {
	play(t, func(s scene) {
		clients := []*holdfast.Client{s.client("willing", holdfast.WithDeadlockBreaking()), s.client("unwilling")}
		victims := s.tangle((*holdfast.Hold).Context, ring(2, func(i int) *holdfast.Client { return clients[i] }, plain)...).victims()
		require.Len(s, victims, 1)
		require.ErrorContains(s, victims[0], "deadlock: willing waits")
	})
}

func TestReadersInACycle(t *testing.T) {
	play(t, func(s scene) {
		a, b := s.client("a", holdfast.WithDeadlockBreaking()), s.client("b", holdfast.WithDeadlockBreaking())
		tangle := s.tangle((*holdfast.Hold).Context, pair{a.RWLock("x").Read(), a.RWLock("y").Write()}, pair{b.RWLock("y").Read(), b.RWLock("x").Write()})
		require.Len(s, tangle.victims(), 1)
	})
}

// b could share x with a, but a writer that waits for x goes first.
func TestReaderBehindAWaitingWriter(t *testing.T) {
	play(t, func(s scene) {
		a, b, w := s.client("a"), s.client("b"), s.client("w", holdfast.WithDeadlockBreaking())
		tangle := s.tangle((*holdfast.Hold).Context,
			pair{a.RWLock("x").Read(), a.Lock("y")},
			pair{w.Lock("unrelated"), w.RWLock("x").Write()},
			pair{b.Lock("y"), b.RWLock("x").Read()})
		victims := tangle.victims()
		require.Len(s, victims, 1)
		require.ErrorContains(s, victims[0], "behind the waiting writer of w")
	})
}

// Of the writers that hold nothing, only the first reports every second. That must be enough.
func TestReaderBehindAQueueOfWriters(t *testing.T) {
	t.Parallel()
	for wait := 6 * time.Second; wait < 12*time.Second; wait += sized(700*time.Millisecond, 2100*time.Millisecond) {
		playSerially(t, func(s scene) {
			a, b := s.client("a"), s.client("b", holdfast.WithDeadlockBreaking())
			x, y := s.must(a.RWLock("x").Read().Lock(s.Ctx)), s.must(b.Lock("y").Lock(s.Ctx))
			nothing := func(context.Context) error { return nil }
			var others sync.WaitGroup
			for i := range 4 {
				w := s.client(fmt.Sprint("writer", i))
				others.Go(func() { assert.NoError(s, w.RWLock("x").Write().Do(s.Ctx, nothing)) })
				time.Sleep(330 * time.Millisecond)
			}
			others.Go(func() { assert.NoError(s, errors.Join(a.Lock("y").Do(x.Context(), nothing), x.Unlock(s.Ctx))) })
			time.Sleep(wait)

			start := time.Now()
			assert.ErrorIs(s, b.RWLock("x").Read().Do(y.Context(), nothing), holdfast.ErrDeadlock)
			assert.Less(s, time.Since(start), 5*time.Second+bubble.Moment)
			assert.NoError(s, y.Unlock(s.Ctx))
			others.Wait()
		})
	}
}

func TestExplicitOwnersShowTheCycle(t *testing.T) {
	play(t, func(s scene) {
		results := make(chan error)
		for _, names := range [][2]string{{"x", "y"}, {"y", "x"}} {
			c, thread := s.client(names[0], holdfast.WithDeadlockBreaking()), holdfast.WithOwner(s.Ctx)
			s.must(c.Lock(names[0]).Lock(thread))
			go func() {
				time.Sleep(time.Second)
				_, err := c.Lock(names[1]).Lock(thread)
				assert.NoError(s, c.Lock(names[0]).Unlock(thread))
				results <- err
			}()
		}
		require.ErrorIs(s, <-results, holdfast.ErrDeadlock)
		require.NoError(s, <-results)
	})
}

func TestCycleThatNoContextShowsIsOnlyPossible(t *testing.T) {
	t.Parallel()
	for name, pairs := range map[string]func(s scene, a, b []*holdfast.Client) *tangle{
		"wrong context": func(s scene, a, b []*holdfast.Client) *tangle {
			return s.tangle(func(*holdfast.Hold) context.Context { return s.Ctx }, pair{a[0].Lock("x"), a[0].Lock("y")}, pair{b[0].Lock("y"), b[0].Lock("x")})
		},
		"quorum": func(s scene, a, b []*holdfast.Client) *tangle {
			quorum := func(c []*holdfast.Client) holdfast.Locker {
				return rlock.Quorum(c[0].Lock("x"), c[1].Lock("x"), c[2].Lock("x"))
			}
			return s.tangle((*holdfast.Hold).Context, pair{quorum(a), a[0].Lock("y")}, pair{b[0].Lock("y"), quorum(b)})
		},
	} {
		t.Run(name, func(t *testing.T) {
			playSeriallyOn(t, 3, func(s scene) {
				a := s.clients("a", holdfast.WithDeadlockBreaking())
				tangle := pairs(s, a, s.clients("b", holdfast.WithDeadlockBreaking()))
				time.Sleep(35 * time.Second) // beyond inspect.StalledAfter
				deadlocks := s.waits(a[0]).Deadlocks
				require.Len(s, deadlocks, 1)
				require.True(s, deadlocks[0].Possible)
				require.Empty(s, s.found())
				require.Empty(s, s.logged("deadlock\""))
				require.Empty(s, tangle.results)
			})
		})
	}
}

// The report of a lists a wait that has since ended. It forms a cycle with b's, and no newer one arrives.
func TestOutdatedReportConfirmsNothing(t *testing.T) {
	t.Parallel()
	for _, jump := range []time.Duration{0, -5 * time.Second} {
		requireOutdatedReportConfirmsNothing(t, jump)
	}
}

func requireOutdatedReportConfirmsNothing(t *testing.T, clockJump time.Duration) {
	playSerially(t, func(s scene) {
		a, b := s.client("a"), s.client("b", holdfast.WithDeadlockBreaking())
		x, y := s.must(a.Lock("x").Lock(s.Ctx)), s.must(b.Lock("y").Lock(s.Ctx))
		ctx, cancel := context.WithCancel(x.Context())
		go func() { _, _ = a.Lock("y").Lock(ctx) }() // it is canceled
		time.Sleep(2900 * time.Millisecond)
		s.Link(a).Silence()
		cancel()
		s.Servers[0].MoveClock(clockJump)
		done := make(chan error)
		go func() {
			_, err := b.Lock("x").TryLock(y.Context(), holdfast.Wait(10*time.Second))
			done <- err
		}()
		require.ErrorIs(s, <-done, holdfast.ErrNotAcquired)
		require.Empty(s, s.found())
		s.Link(a).Speak(0)
	})
}

func TestSlowWaitsInAFixedOrderAreNoDeadlock(t *testing.T) {
	play(t, func(s scene) {
		var callers sync.WaitGroup
		for i := range 4 {
			c := s.client(fmt.Sprint("p", i), holdfast.WithDeadlockBreaking())
			locks := []holdfast.Locker{c.Lock("a"), c.RWLock("b").Read(), c.FairLock("c")}
			if i%2 == 0 {
				locks[1] = c.RWLock("b").Write()
			}
			var nest func(ctx context.Context, from int) error
			nest = func(ctx context.Context, from int) error {
				time.Sleep(time.Duration(600+100*i) * time.Millisecond)
				if from == len(locks) {
					return nil
				}
				return locks[from].Do(ctx, func(ctx context.Context) error { return nest(ctx, from+1) })
			}
			for from := range locks {
				callers.Go(func() {
					for range 3 {
						assert.NoError(s, nest(s.Ctx, from))
					}
				})
			}
		}
		callers.Wait()
		require.NotEmpty(s, s.logged("slow wait"))
		require.Empty(s, s.found())
	})
}

func TestCycleIsFoundAmongManyOlderWaits(t *testing.T) {
	play(t, func(s scene) {
		other, clients := s.client("other"), []*holdfast.Client{s.client("a"), s.client("b")}
		for i := range 170 {
			s.must(other.Lock(fmt.Sprint("busy", i)).Lock(s.Ctx))
			for _, c := range clients {
				go func() { _, _ = c.Lock(fmt.Sprint("busy", i)).Lock(s.Ctx) }() // until the client is closed
			}
		}
		s.tangle((*holdfast.Hold).Context, ring(2, func(i int) *holdfast.Client { return clients[i] }, lockKinds["plain"])...)
		time.Sleep(5 * time.Second)
		require.NotEmpty(s, s.found())
	})
}
