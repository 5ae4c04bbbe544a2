package primitives

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/rlimiter"
	"github.com/holdfast-go/holdfast/rlock"
)

// requireError requires that err matches all of want, and none of the other sentinels that callers branch on.
func requireError(t testing.TB, err error, want ...error) {
	t.Helper()
	for _, target := range []error{
		holdfast.ErrNotAcquired, holdfast.ErrNotHeld, holdfast.ErrLost, holdfast.ErrUnavailable, holdfast.ErrDenied,
		holdfast.ErrUncertain, holdfast.ErrClosed, holdfast.ErrInvalid, context.Canceled, context.DeadlineExceeded,
	} {
		require.Equal(t, slices.Contains(want, target), errors.Is(err, target), "%q, against %q", err, target)
	}
}

func TestErrorsOfABusyLock(t *testing.T) {
	play(t, func(s scene) {
		l := s.Connect().Lock("n")
		h := s.must(l.Lock(s.Ctx))
		for _, opts := range [][]rlock.Option{nil, {holdfast.Wait(bubble.Moment)}} {
			_, err := l.TryLock(s.Ctx, opts...)
			requireError(s, err, holdfast.ErrNotAcquired)
			var taken *holdfast.NotAcquiredError
			require.ErrorAs(s, err, &taken)
			require.Positive(s, taken.Remaining)
		}
		_, err := l.Lock(s.timeout(time.Second))
		requireError(s, err, context.DeadlineExceeded)
		require.ErrorContains(s, err, "for up to")
		gone, cancel := context.WithCancel(s.Ctx)
		cancel()
		requireError(s, bubble.ErrOf(l.Lock(gone)), context.Canceled)
		requireError(s, bubble.ErrOf(l.TryLock(gone)), context.Canceled)
		requireError(s, l.Unlock(holdfast.WithOwner(s.Ctx)), holdfast.ErrNotHeld)
		s.unlock(h)
		requireError(s, h.Extend(s.Ctx, time.Second), holdfast.ErrNotHeld)
	})
}

func TestErrorsOfAnUnreachableServer(t *testing.T) {
	play(t, func(s scene) {
		c := s.Client(s.Dial(0, bubble.RoundTrip, failFast), longLease)
		first, second := s.must(c.Lock("first").Lock(s.Ctx)), s.must(c.Lock("second").Lock(s.Ctx))
		s.disconnect(c)
		l := c.Lock("n")
		requireError(s, bubble.ErrOf(l.TryLock(s.Ctx)), holdfast.ErrUnavailable)
		requireError(s, bubble.ErrOf(l.TryLock(s.Ctx, holdfast.Wait(time.Second))), holdfast.ErrUnavailable)
		requireError(s, bubble.ErrOf(l.IsLocked(s.Ctx)), holdfast.ErrUnavailable)
		require.ErrorIs(s, first.Extend(s.Ctx, time.Second), holdfast.ErrUnavailable)
		requireError(s, first.Unlock(s.Ctx), holdfast.ErrUncertain, holdfast.ErrUnavailable)

		ahead := s.blocked(func() (*holdfast.Hold, error) { return l.Lock(s.timeout(2 * time.Second)) })
		requireError(s, bubble.ErrOf(l.Lock(s.timeout(time.Second))), context.DeadlineExceeded, holdfast.ErrUnavailable)
		requireError(s, (<-ahead).Err, context.DeadlineExceeded, holdfast.ErrUnavailable)
		requireError(s, second.Unlock(s.timeout(time.Second)), holdfast.ErrUncertain, holdfast.ErrUnavailable, context.DeadlineExceeded)
	})
}

// failFast turns off the retries of go-redis, which would outlast a short call.
func failFast(o *redis.Options) { o.DialerRetries, o.MaxRetries = 1, -1 }

// Calls respect their timeouts however a server is unresponsive, and a call without a timeout succeeds once it
// recovers.
func TestTimeoutsHoldWithoutAServer(t *testing.T) {
	type outage = func(s scene, p *faultproxy.Proxy, c *holdfast.Client) (end func())
	playEach(t, 1, map[string]outage{
		"black hole": func(_ scene, p *faultproxy.Proxy, _ *holdfast.Client) func() {
			p.Blackhole(true)
			return func() { p.Blackhole(false) }
		},
		"partition": func(s scene, _ *faultproxy.Proxy, c *holdfast.Client) func() {
			s.Link(c).Silence()
			return func() { s.Link(c).Speak(0) }
		},
		"paused": func(s scene, p *faultproxy.Proxy, _ *holdfast.Client) func() { return stall(s, p) },
		"gone": func(s scene, _ *faultproxy.Proxy, c *holdfast.Client) func() {
			s.disconnect(c)
			require.NoError(s, s.Admin.FlushAll(s.Ctx).Err())
			return func() { s.Link(c).Refuse(false) }
		},
	}, func(s scene, begin outage) {
		const overtime = 250 * time.Millisecond // that a Wait allows for a reply
		p, c := s.via(longLease)
		h := s.must(c.Lock("held").Lock(s.Ctx))
		end := begin(s, p, c)
		background := s.blocked(func() (*holdfast.Hold, error) { return c.Lock("a").Lock(s.Ctx) })
		var calls sync.WaitGroup
		fails := func(what string, after, extra time.Duration, call func() error, want ...error) {
			calls.Go(func() {
				start := time.Now()
				err := call()
				assert.WithinRange(s, time.Now(), start.Add(after), start.Add(after+extra), what)
				for _, want := range want {
					assert.ErrorIs(s, err, want, what)
				}
				assert.NotErrorIs(s, err, holdfast.ErrNotAcquired, what)
			})
		}
		try := func(name string, opts ...rlock.Option) func() error {
			return func() error { return bubble.ErrOf(c.Lock(name).TryLock(s.Ctx, opts...)) }
		}
		fails("try", commandTimeout, 0, try("b"), holdfast.ErrUnavailable)
		fails("wait", time.Second, overtime, try("c", holdfast.Wait(time.Second)), holdfast.ErrUnavailable)
		fails("second in the queue", time.Second, overtime, try("a", holdfast.Wait(time.Second)), holdfast.ErrUnavailable)
		fails("deadline", time.Second, 0, func() error { return bubble.ErrOf(c.Lock("d").Lock(s.timeout(time.Second))) }, context.DeadlineExceeded)
		fails("unlock", commandTimeout, 0, func() error { return h.Unlock(s.Ctx) }, holdfast.ErrUncertain, holdfast.ErrUnavailable)
		calls.Wait()
		time.Sleep(2 * time.Second)
		require.Empty(s, background, "a call without a limit has ended")
		end()
		time.Sleep(retryReadTimeout + bubble.Moment)
		s.unlock(s.must(s.soon(background)))
		for _, name := range []string{"b", "c", "d", "held"} { // no failed call has left the lock blocked
			s.unlock(s.must(c.Lock(name).TryLock(s.Ctx)))
		}
	})
}

// A waiter logs an unreachable server once, after a second.
func TestUnreachableServerIsLoggedOnce(t *testing.T) {
	play(t, func(s scene) {
		var log redistest.Diary
		c := s.Client(s.Dial(0, bubble.RoundTrip, failFast), holdfast.WithLogger(slog.New(slog.NewTextHandler(&log, nil))))
		s.disconnect(c)
		waiter := bubble.Async(func() (*holdfast.Hold, error) { return c.Lock("n").Lock(s.Ctx) })
		warningsAfter := func(d time.Duration) int {
			synctest.Sleep(d)
			return strings.Count(log.String(), "no reply, retrying")
		}
		require.Zero(s, warningsAfter(time.Second))
		require.Equal(s, 1, warningsAfter(500*time.Millisecond+bubble.Moment), "at the next retry")
		require.Equal(s, 1, warningsAfter(time.Minute))
		require.Empty(s, waiter)
	})
}

// The busy reply that a blocked caller got before the server died must not be reported to later callers.
func TestOutageBehindAWaiterIsNotReportedAsBusy(t *testing.T) {
	type primitive = func(s scene, c *holdfast.Client) (try func(rlock.Option) error)
	cases := map[string]primitive{ // each is busy
		"semaphore": func(s scene, c *holdfast.Client) func(rlock.Option) error {
			return func(wait rlock.Option) error { return c.Semaphore("n").TryAcquire(s.Ctx, 1, wait) }
		},
		"expirable": func(s scene, c *holdfast.Client) func(rlock.Option) error {
			return func(wait rlock.Option) error { return bubble.ErrOf(c.ExpirableSemaphore("n").TryAcquire(s.Ctx, wait)) }
		},
		"latch": func(s scene, c *holdfast.Client) func(rlock.Option) error {
			require.NoError(s, bubble.ErrOf(c.Latch("n").TrySetCount(s.Ctx, 1)))
			return func(wait rlock.Option) error { return c.Latch("n").TryAwait(s.Ctx, wait) }
		},
		"limiter": func(s scene, c *holdfast.Client) func(rlock.Option) error {
			l := c.RateLimiter("n")
			require.NoError(s, errors.Join(l.SetRate(s.Ctx, rlimiter.Overall, 1, time.Minute), l.Acquire(s.Ctx, 1)))
			return func(wait rlock.Option) error { return l.TryAcquire(s.Ctx, 1, wait) }
		},
	}
	for name, kind := range lockers {
		cases[name] = func(s scene, c *holdfast.Client) func(rlock.Option) error {
			rival := kind
			if name == "read" {
				rival = lockers["write"]
			}
			s.must(rival(s.Connect()).Lock(s.Ctx))
			return func(wait rlock.Option) error { return bubble.ErrOf(kind(c).TryLock(s.Ctx, wait)) }
		}
	}
	playEach(t, 1, cases, func(s scene, busy primitive) {
		c := s.Connect()
		try := busy(s, c)
		waiter := s.blocked(func() (*holdfast.Hold, error) { return nil, try(holdfast.Wait(time.Hour)) })
		require.ErrorIs(s, try(holdfast.Wait(bubble.Moment)), holdfast.ErrNotAcquired)
		s.disconnect(c)
		err := try(holdfast.Wait(bubble.Moment))
		require.ErrorIs(s, err, holdfast.ErrUnavailable)
		require.NotErrorIs(s, err, holdfast.ErrNotAcquired)
		require.NoError(s, c.Close())
		require.ErrorIs(s, bubble.ErrOf(s.soon(waiter)), holdfast.ErrClosed)
	})
}

// swallow is a hook that suppresses errors.
type swallow struct{}

func (swallow) DialHook(next redis.DialHook) redis.DialHook { return next }

func (swallow) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		_ = next(ctx, cmd)
		return nil
	}
}

func (swallow) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(ctx context.Context, cmds []redis.Cmder) error {
		_ = next(ctx, cmds)
		return nil
	}
}

// A hook that suppresses errors must not make a failure of Redis look like a reply.
func TestErrorSuppressedByAHookIsStillAnError(t *testing.T) {
	play(t, func(s scene) {
		rdb := s.Dial(0, bubble.RoundTrip, failFast)
		rdb.AddHook(swallow{})
		c := s.Client(rdb, holdfast.WithoutReplicas()) // it sends single commands, whose errors a hook can hide
		h := s.lock(c.Lock("held"))
		s.disconnect(c)
		require.ErrorContains(s, h.Unlock(s.Ctx), "hook")
		_, err := c.Lock("n").TryLock(s.Ctx)
		require.ErrorIs(s, err, holdfast.ErrUnavailable)
		_, err = s.Client(rdb).Lock("n").TryLock(s.Ctx)
		require.ErrorIs(s, err, holdfast.ErrUnavailable)
		require.ErrorIs(s, c.Semaphore("n").TryAcquire(s.Ctx, 1), holdfast.ErrUnavailable)
	})
}
