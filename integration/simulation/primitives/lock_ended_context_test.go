package primitives

import (
	"context"
	"errors"
	"regexp"
	"runtime"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
	"github.com/holdfast-go/holdfast/relection"
	"github.com/holdfast-go/holdfast/rlimiter"
)

// grace is how long a release with an ended context waits for its reply.
const grace = 100 * time.Millisecond

// stall keeps every script that passes p from Redis until resume is called.
func stall(s scene, p *faultproxy.Proxy) (resume func()) {
	gate := make(chan struct{})
	p.Add(faultproxy.Rule{Match: anyScript, Do: faultproxy.HoldRequest(gate)})
	resume = sync.OnceFunc(func() { close(gate) })
	s.Cleanup(resume)
	return resume
}

// The waits of nested releases don't add up.
func TestNestedDoReturnsWhenItsContextEnds(t *testing.T) {
	playEach(t, 1, lockers, func(s scene, kind func(*holdfast.Client) holdfast.Locker) {
		observe, released := releaseErrors()
		p, c := s.via(observe)
		outer, inner := c.Lock("outer"), kind(c)
		ctx, cancel := context.WithCancel(s.Ctx)
		defer cancel()
		var resume func()
		var start time.Time
		err := outer.Do(ctx, func(ctx context.Context) error {
			return inner.Do(ctx, func(context.Context) error {
				resume, start = stall(s, p), time.Now()
				cancel()
				return nil
			})
		})
		s.RequireElapsed(start, grace, 0, "Do returned")
		require.NoError(s, err)
		require.ErrorIs(s, released(), holdfast.ErrUncertain)
		require.ErrorIs(s, released(), context.Canceled)
		resume()
		time.Sleep(bubble.Moment)
		for _, l := range []holdfast.Locker{outer, inner} {
			locked, err := l.IsLocked(s.Ctx)
			require.NoError(s, err)
			require.False(s, locked, "it is released in the background")
		}
	})
}

// Unlock itself ends the context that it is given here. The request's context still ends the call.
func TestUnlockWithTheHoldsContextReturnsWhenTheRequestIsCanceled(t *testing.T) {
	play(t, func(s scene) {
		p, c := s.via()
		h := s.must(c.Lock("n").Lock(s.timeout(time.Second)))
		deadline, _ := h.Context().Deadline()
		stall(s, p)
		require.ErrorIs(s, h.Unlock(h.Context()), holdfast.ErrUncertain)
		s.RequireElapsed(deadline, 0, 0, "Unlock returned")
	})
}

func TestReleasesReturnWhenTheirContextHasEnded(t *testing.T) {
	play(t, func(s scene) {
		p, c := s.via()
		ctx := s.Ctx
		semaphore, expirable, latch, limiter := c.Semaphore("s"), c.ExpirableSemaphore("e"), c.Latch("l"), c.RateLimiter("r")
		require.NoError(s, errors.Join(
			bubble.ErrOf(expirable.TrySetPermits(ctx, 2)),
			bubble.ErrOf(latch.TrySetCount(ctx, 1)),
			limiter.SetRate(ctx, rlimiter.Overall, 1, time.Hour),
			limiter.Acquire(ctx, 1),
		))
		permits, err := expirable.AcquireN(ctx, 2)
		require.NoError(s, err)
		ended, cancel := context.WithCancel(ctx)
		cancel()

		resume, start := stall(s, p), time.Now()
		for what, err := range map[string]error{
			"semaphore":    semaphore.Release(ended, 1),
			"permit":       permits[0].Release(ended),
			"permit by ID": expirable.Release(ended, permits[1].ID()),
			"latch":        latch.CountDown(ended),
			"limiter":      limiter.Release(ended, 1),
		} {
			require.ErrorIs(s, err, holdfast.ErrUncertain, what)
			require.ErrorIs(s, err, context.Canceled, what)
		}
		s.RequireElapsed(start, grace, 0, "all calls returned")
		resume()
		time.Sleep(bubble.Moment)
		is := func(want int64, read func(context.Context) (int64, error)) {
			s.Helper()
			n, err := read(ctx)
			require.NoError(s, err)
			require.Equal(s, want, n, "it is released in the background")
		}
		is(1, semaphore.Available)
		is(2, expirable.Available)
		is(0, latch.Count)
		is(1, limiter.Available)
	})
}

func TestElectionReturnsWhenItsContextEnds(t *testing.T) {
	play(t, func(s scene) {
		p, c := s.via()
		ctx, cancel := context.WithCancel(s.Ctx)
		defer cancel()
		var start time.Time
		err := c.Election("n").Run(ctx, func(context.Context, relection.Term) error {
			stall(s, p)
			start = time.Now()
			cancel()
			return nil
		})
		require.ErrorIs(s, err, context.Canceled)
		s.RequireElapsed(start, grace, 0, "Run returned")
	})
}

// goroutines returns how many goroutines of the caller's bubble run the library's code.
func goroutines() (n int) {
	synctest.Wait()
	buf := make([]byte, 4<<20)
	stacks := strings.Split(string(buf[:runtime.Stack(buf, true)]), "\n\n") // the caller's is the first
	own := regexp.MustCompile(`synctest bubble \d+\]`).FindString(stacks[0])
	for _, stack := range stacks[1:] {
		if strings.Contains(stack, own) && strings.Contains(stack, "holdfast/internal/") {
			n++
		}
	}
	return n
}

// A client that stays open is left with no key and no goroutine, at whichever step of a call its context ends.
func TestCanceledCallsLeaveNothingBehind(t *testing.T) {
	play(t, func(s scene) {
		c := s.Connect(longLease)
		before := goroutines()
		for _, name := range []string{"plain", "fenced"} {
			for step := range time.Duration(10) {
				ctx := s.timeout(step * bubble.RoundTrip / 4)
				if err := lockers[name](c).Do(ctx, func(context.Context) error { return nil }); err != nil {
					require.ErrorIs(s, err, context.DeadlineExceeded)
				}
				time.Sleep(bubble.Moment)
				require.Empty(s, s.holders("n"))
			}
		}
		time.Sleep(time.Minute)
		require.Equal(s, before, goroutines())
	})
}

// Unlock releases the lock even if its context is done.
func TestUnlockWithAnEndedContext(t *testing.T) {
	playEach(t, 1, map[string]error{"canceled": context.Canceled, "deadline": context.DeadlineExceeded}, func(s scene, reason error) {
		l := s.Connect().Lock("n")
		ending := func() context.Context {
			ctx, cancel := context.WithCancel(holdfast.WithOwner(s.timeout(time.Second)))
			s.Cleanup(cancel)
			if errors.Is(reason, context.Canceled) {
				time.AfterFunc(bubble.Moment, cancel)
			}
			return ctx
		}
		for _, byOwner := range []bool{false, true} {
			ctx := ending()
			h := s.must(l.Lock(ctx))
			<-h.Context().Done()
			require.Equal(s, reason, h.Context().Err())
			time.Sleep(bubble.Moment)
			require.NotEmpty(s, s.keys(""), "cancellation does not release the lock")
			unlock := h.Unlock
			if byOwner {
				unlock = l.Unlock
			}
			require.NoError(s, unlock(ctx))
			require.Empty(s, s.keys(""))
		}
		require.NoError(s, l.Do(ending(), func(ctx context.Context) error { <-ctx.Done(); return nil }))
		require.Empty(s, s.keys(""))
		require.Panics(s, func() {
			_ = l.Do(ending(), func(ctx context.Context) error { <-ctx.Done(); panic("boom") }) // doesn't return
		})
		require.Empty(s, s.keys(""))
	})
}
