package primitives

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/inspect"
	"github.com/holdfast-go/holdfast/rsemaphore"
)

const pastStalled = inspect.StalledAfter + 5*time.Second

// verdict returns "stalled", "unknown" or "fine".
func (s scene) verdict(c *holdfast.Client, name string) string {
	s.Helper()
	i, err := c.Inspect(s.Ctx, name)
	require.NoError(s, err)
	switch {
	case i.IsStalled(inspect.StalledAfter):
		return "stalled"
	case i.MayBeStalled(inspect.StalledAfter):
		return "unknown"
	}
	return "fine"
}

// waitFor starts a call that waits until its client is closed.
func (s scene) waitFor(l holdfast.Locker) { go func() { _, _ = l.Lock(s.Ctx) }() }

func TestOldHoldIsStalledOnceSomebodyWaits(t *testing.T) {
	t.Parallel()
	for kind, of := range lockKinds {
		t.Run(kind, func(t *testing.T) {
			playSerially(t, func(s scene) {
				hung, api := s.client("hung"), s.client("api")
				h := s.must(of(hung, "x").Lock(s.Ctx))
				go func() {
					for range api.Watch(s.Ctx, "x") { //nolint:errcheck // only its subscription matters, until the client is closed
					}
				}()
				time.Sleep(pastStalled)
				require.Equal(s, "fine", s.verdict(api, "x"), "a watcher isn't a waiter")
				s.must(of(hung, "x").Lock(h.Context()))
				s.waitFor(of(api, "x"))
				time.Sleep(2500 * time.Millisecond)
				require.Equal(s, "stalled", s.verdict(api, "x"), "a re-entry is no progress")

				i, err := api.Inspect(s.Ctx, "x")
				require.NoError(s, err)
				require.False(s, i.IsStalled(time.Minute) || i.MayBeStalled(time.Minute) || i.AgeUnknown())
			})
		})
	}
}

func TestListenerThatDoesNotQueueIsAWaiter(t *testing.T) {
	play(t, func(s scene) {
		c := s.client("c")
		s.must(c.Lock("x").Lock(s.Ctx))
		redisson := s.Redis(c).Subscribe(s.Ctx, "redisson_lock__channel:{x}")
		defer redisson.Close()
		time.Sleep(pastStalled)
		require.Equal(s, "stalled", s.verdict(c, "x"))
	})
}

func TestHolderWithoutAReportHasAnUnknownAge(t *testing.T) {
	play(t, func(s scene) {
		silent, api := s.client("silent", holdfast.WithoutReports()), s.client("api")
		s.must(silent.Lock("x").Lock(s.Ctx))
		require.Equal(s, "fine", s.verdict(api, "x"))
		s.waitFor(api.Lock("x"))
		time.Sleep(pastStalled)
		require.Equal(s, "unknown", s.verdict(api, "x"))
	})
}

func TestSemaphoreIsStalledOnlyIfNoPermitChangesHands(t *testing.T) {
	play(t, func(s scene) {
		old, api := s.client("old"), s.client("api")
		pool := api.ExpirableSemaphore("pool").WithDefault(2)
		_, err := old.ExpirableSemaphore("pool").WithDefault(2).Acquire(s.Ctx)
		require.NoError(s, err)
		hangAt := time.Now().Add(2 * pastStalled)
		work := func(ctx context.Context) error {
			if time.Sleep(700 * time.Millisecond); time.Now().After(hangAt) { // too short to be reported
				<-ctx.Done()
			}
			return nil
		}
		for range 4 {
			go func() {
				for pool.Do(s.Ctx, work) == nil { // until the client is closed
				}
			}()
		}
		for time.Now().Before(hangAt) {
			require.NotEqual(s, "stalled", s.verdict(api, "pool"))
			time.Sleep(time.Second)
		}
		time.Sleep(pastStalled)
		require.Equal(s, "stalled", s.verdict(api, "pool"))
	})
}

// The readers of one client and one line are reported as one, with the age of the oldest.
func TestReadersAreStalledOnlyIfAllAreOld(t *testing.T) {
	play(t, func(s scene) {
		readers, api := s.client("readers"), s.client("api")
		for _, pause := range []time.Duration{pastStalled, time.Second} {
			s.must(readers.RWLock("x").Read().Lock(s.Ctx))
			time.Sleep(pause)
		}
		s.waitFor(api.RWLock("x").Write())
		time.Sleep(2500 * time.Millisecond)
		require.Equal(s, "fine", s.verdict(api, "x"))
		time.Sleep(pastStalled)
		require.Equal(s, "stalled", s.verdict(api, "x"))
	})
}

// Two processes each hold one lock and wait for the other's, and no context connects the calls.
func TestWhichCyclesArePossibleDeadlocks(t *testing.T) {
	t.Parallel()
	for what, tc := range map[string]struct {
		isSameLine, waitsFirst bool
		after                  time.Duration
		want                   int
	}{
		"old holds":                  {after: pastStalled, want: 1},
		"young holds":                {after: 20 * time.Second},
		"calls at the holder's line": {after: pastStalled, isSameLine: true},
		"a wait older than the hold": {after: pastStalled, waitsFirst: true},
	} {
		t.Run(what, func(t *testing.T) {
			playSerially(t, func(s scene) {
				a, b := s.client("a"), s.client("b")
				take := func(l holdfast.Locker) { go func() { _, _ = l.Lock(s.Ctx) }() } // until the client is closed
				wait := s.waitFor
				if tc.isSameLine {
					wait = take
				}
				steps := []func(){func() { take(a.Lock("x")) }, func() { take(b.Lock("y")) }, func() { wait(b.Lock("x")) }, func() { wait(a.Lock("y")) }}
				if tc.waitsFirst {
					steps[1], steps[2] = steps[2], steps[1]
				}
				for _, step := range steps {
					step()
					time.Sleep(100 * time.Millisecond)
				}
				time.Sleep(tc.after)
				deadlocks := s.waits(a).Deadlocks
				require.Len(s, deadlocks, tc.want, fmt.Sprint(deadlocks))
			})
		})
	}
}

func TestCycleThroughASemaphoreIsPossibleOnlyWithoutTurnover(t *testing.T) {
	play(t, func(s scene) {
		a, b, other := s.client("a"), s.client("b"), s.client("other")
		pool := func(c *holdfast.Client) *rsemaphore.Expirable { return c.ExpirableSemaphore("pool").WithDefault(2) }
		_, err := pool(a).Acquire(s.Ctx)
		require.NoError(s, err)
		x := s.must(b.Lock("x").Lock(s.Ctx))
		time.Sleep(20 * time.Second)
		_, err = pool(other).Acquire(s.Ctx)
		require.NoError(s, err)
		s.waitFor(a.Lock("x"))
		go func() { _, _ = pool(b).Acquire(x.Context()) }() // until the client is closed
		time.Sleep(20 * time.Second)
		require.Empty(s, s.waits(a).Deadlocks)
		time.Sleep(15 * time.Second)
		deadlocks := s.waits(a).Deadlocks
		require.Len(s, deadlocks, 1)
		require.True(s, deadlocks[0].Possible)
	})
}
