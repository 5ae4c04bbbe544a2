package primitives

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
	"github.com/holdfast-go/holdfast/internal/testkit/permittest"
	"github.com/holdfast-go/holdfast/rlimiter"
)

// setRate returns the limiter of c, with a rate for all clients.
func setRate(s scene, c *holdfast.Client, n int64, per time.Duration, opts ...rlimiter.RateOption) *rlimiter.Limiter {
	s.Helper()
	l := c.RateLimiter(name)
	require.NoError(s, l.SetRate(s.Ctx, rlimiter.Overall, n, per, opts...))
	return l
}

func acquiring(l *rlimiter.Limiter, n int64) permittest.Call {
	return func(ctx context.Context) error { return l.Acquire(ctx, n) }
}

// remaining returns the wait that a NotAcquiredError reports.
func remaining(s scene, err error) time.Duration {
	s.Helper()
	var refused *holdfast.NotAcquiredError
	require.ErrorAs(s, err, &refused)
	return refused.Remaining
}

// TryAcquire fails immediately if its wait is too short. Otherwise it sleeps until the grant has left the window.
func TestLimiterWaiterWakesWhenTheWindowHasRoom(t *testing.T) {
	playPermits(t, func(s scene) {
		const interval = 2 * time.Second
		p, c := s.ConnectVia()
		l := setRate(s, c, 2, interval)
		start := time.Now()
		require.NoError(s, l.Acquire(s.Ctx, 2))
		for _, opts := range [][]rlimiter.Option{nil, {rlimiter.Wait(0)}, {rlimiter.Wait(time.Second)}} {
			due := remaining(s, l.TryAcquire(s.Ctx, 1, opts...))
			require.InDelta(s, interval-time.Since(start), due, float64(2*bubble.RoundTrip))
		}
		s.RequireElapsed(start, 0, 5, "the short waits failed")

		time.Sleep(settle)
		sent := p.Add(faultproxy.Rule{Match: anyScript})
		require.NoError(s, l.TryAcquire(s.Ctx, 1, rlimiter.Wait(time.Minute)))
		s.RequireElapsed(start, interval, 4, "the waiter passed")
		require.LessOrEqual(s, sent.Hits(), 3, "it polled")
	})
}

func TestChangeOfALimiterWakesItsWaiters(t *testing.T) {
	t.Parallel()
	for change, c := range map[string]struct {
		do   func(context.Context, *rlimiter.Limiter) error
		want error
	}{
		"SetRate": {do: func(ctx context.Context, l *rlimiter.Limiter) error {
			return l.SetRate(ctx, rlimiter.Overall, 3, time.Hour)
		}},
		"UpdateRate": {do: func(ctx context.Context, l *rlimiter.Limiter) error {
			return l.UpdateRate(ctx, rlimiter.Overall, 3, time.Hour)
		}},
		"EnsureRate": {do: func(ctx context.Context, l *rlimiter.Limiter) error {
			return l.EnsureRate(ctx, rlimiter.Overall, 3, time.Hour)
		}},
		"Delete": {func(ctx context.Context, l *rlimiter.Limiter) error { return bubble.ErrOf(l.Delete(ctx)) }, holdfast.ErrInvalid},
	} {
		for _, local := range []bool{true, false} {
			t.Run(fmt.Sprint(change, " local=", local), func(t *testing.T) {
				playPermits(t, func(s scene) {
					l := setRate(s, s.Connect(), 1, time.Hour)
					require.NoError(s, l.Acquire(s.Ctx, 1))
					waiter, want, roundTrips := l, settle, 2
					if !local {
						waiter = s.Connect().RateLimiter(name)
					}
					if !local && change == "Delete" { // it frees nothing, so only the error is late
						want, roundTrips = limiterPoll, 2*connecting+4
					}
					start := time.Now()
					done := blocked(s.Ctx, s, acquiring(waiter, 1))
					require.NoError(s, c.do(s.Ctx, l))
					require.ErrorIs(s, <-done, c.want)
					s.RequireElapsed(start, want, roundTrips, "the waiter returned")
				})
			})
		}
	}
}

// A client's waiters form a queue. Later ones don't overtake one that wants many permits, and share its commands.
func TestLimiterServesLocalWaitersInOrder(t *testing.T) {
	playPermits(t, func(s scene) {
		p, c := s.ConnectVia()
		l := setRate(s, c, 10, time.Hour)
		require.NoError(s, l.Acquire(s.Ctx, 10))
		many := blocked(s.Ctx, s, acquiring(l, 8))
		sent := p.Add(faultproxy.Rule{Match: anyScript})
		ones := make(chan error, 20)
		for range cap(ones) {
			go func() { ones <- l.Acquire(s.Ctx, 1) }()
		}
		requireServed := func(err error, large, small int) {
			s.Helper()
			require.NoError(s, err)
			time.Sleep(settle)
			require.Equal(s, [2]int{large, small}, [2]int{len(many), len(ones)})
		}
		requireServed(nil, 0, 0)
		requireServed(l.Release(s.Ctx, 5), 0, 0)
		requireServed(l.Release(s.Ctx, 5), 1, 2)
		requireServed(l.SetRate(s.Ctx, rlimiter.Overall, 100, time.Hour), 1, 20)
		require.LessOrEqual(s, sent.Hits(), 8)
		require.Equal(s, 82, number(s, l.Available))
	})
}

// Two clients use the whole rate and no more. A keep-alive of one interval lasts while they wait.
func TestLimiterGrantsItsRateInEachInterval(t *testing.T) {
	playPermits(t, func(s scene) {
		const rate, interval, callers, calls = 4, 500 * time.Millisecond, 4, 4
		limiters := []*rlimiter.Limiter{setRate(s, s.Connect(), rate, interval, rlimiter.KeepAlive(interval)), s.Connect().RateLimiter(name)}
		number(s, limiters[1].Available) // connects
		start, grants := time.Now(), make(chan time.Time, callers*calls)
		for i := range callers {
			go func() {
				for range calls {
					assert.NoError(s, limiters[i%2].Acquire(s.Ctx, 1))
					grants <- time.Now()
				}
			}()
		}
		var at []time.Time
		for i := range cap(grants) {
			if at = append(at, <-grants); i >= rate {
				require.GreaterOrEqual(s, at[i].Sub(at[i-rate]), interval)
			}
		}
		const intervals = callers*calls/rate - 1
		s.RequireElapsed(start, intervals*interval, 5*(intervals+1), "the last grant")

		time.Sleep(interval + 2*time.Second - bubble.RoundTrip)
		require.True(s, s.Servers[0].DB().Exists(name))
		time.Sleep(2 * bubble.RoundTrip)
		require.False(s, s.Servers[0].DB().Exists(name), "it stays although nobody uses it")
	})
}

// Random calls are checked against a list of grants. A request is granted if and only if it fits the window, and
// otherwise gets the exact time after which it would.
func TestWindowAgainstAModel(t *testing.T) {
	playPermits(t, func(s scene) {
		const interval = 60 * time.Millisecond
		rng, rate := rand.New(rand.NewPCG(1, 2)), 20
		l := setRate(s, s.Client(s.Dial(0, bubble.Instant)), int64(rate), interval)
		var window []time.Time // for each permit, oldest first, when it leaves
		var refused int
		for range 200 {
			time.Sleep(time.Duration(rng.IntN(8)) * time.Millisecond)
			now := time.Now().Truncate(time.Millisecond)
			window = slices.DeleteFunc(window, func(leaves time.Time) bool { return !leaves.After(now) })
			switch p, n := rng.IntN(100), 1+rng.IntN(8); {
			case p < 75 && len(window)+n <= rate:
				require.NoError(s, l.TryAcquire(s.Ctx, int64(n)))
				window = append(window, slices.Repeat([]time.Time{now.Add(interval + time.Millisecond)}, n)...)
			case p < 75:
				refused++
				require.Equal(s, window[len(window)+n-rate-1].Sub(now), remaining(s, l.TryAcquire(s.Ctx, int64(n))))
			case p < 85:
				require.NoError(s, l.Release(s.Ctx, int64(n)))
				window = window[min(n, len(window)):]
			case p < 90:
				rate = 8 + rng.IntN(20)
				require.NoError(s, l.UpdateRate(s.Ctx, rlimiter.Overall, int64(rate), interval))
			case p < 98:
				require.Equal(s, max(rate-len(window), 0), number(s, l.Available))
			default:
				time.Sleep(3 * interval)
			}
		}
		require.Greater(s, refused, 30)
	})
}

func TestUndoneGrantGoesToAnotherClientAtOnce(t *testing.T) {
	playPermits(t, func(s scene) {
		p, c := s.ConnectVia()
		l := setRate(s, c, 1, time.Hour)
		reply := make(chan struct{})
		p.Add(faultproxy.Rule{Match: anyScript, Times: 1, Do: faultproxy.HoldReply(reply)})
		ctx, cancel := context.WithCancel(s.Ctx)
		canceled := blocked(ctx, s, acquiring(l, 1))
		other := blocked(s.Ctx, s, acquiring(s.Connect().RateLimiter(name), 1))
		cancel()
		require.Error(s, <-canceled)
		start := time.Now()
		close(reply)
		require.NoError(s, <-other)
		s.RequireElapsed(start, 0, 3+connecting, "the other client passed")
	})
}

// The next permit is due after the Wait, but the one that is offered to a frozen client comes back sooner.
func TestWaitIsNotRefusedEarlyWhileAPermitIsOnlyOffered(t *testing.T) {
	playPermits(t, func(s scene) {
		const interval = 12 * time.Second
		l, frozen := setRate(s, s.Connect(), 1, interval), s.Connect()
		require.NoError(s, l.Acquire(s.Ctx, 1))
		due := time.Now().Add(interval)
		ctx, cancel := context.WithCancel(s.Ctx)
		first := blocked(ctx, s, acquiring(frozen.RateLimiter(name), 1))
		time.Sleep(time.Until(due) - time.Second)
		s.Link(frozen).Freeze()
		time.Sleep(time.Until(due) + 5*time.Millisecond)
		require.NoError(s, l.TryAcquire(s.Ctx, 1, holdfast.Wait(time.Second)))
		require.Less(s, time.Since(due), 100*time.Millisecond)
		cancel()
		s.Link(frozen).Speak(0)
		require.Error(s, <-first)
	})
}
