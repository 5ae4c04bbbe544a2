package primitives

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/holdfasthttp"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/integration/simulation/link"
	"github.com/holdfast-go/holdfast/rlimiter"
)

// limited returns a function that sends a request for a key to a server with the middleware.
func (s scene) limited(c *holdfast.Client, limit int64, per time.Duration) func(key string) *httptest.ResponseRecorder {
	middleware, err := holdfasthttp.RateLimit(c, holdfasthttp.RateLimitConfig{
		Name:  "default",
		Limit: limit, Per: per,
		Key: func(r *http.Request) string { return r.Host },
		Log: slog.New(slog.NewTextHandler(logWriter{s}, nil)),
	})
	require.NoError(s, err)
	handler := middleware(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	return func(key string) *httptest.ResponseRecorder {
		w := httptest.NewRecorder()
		handler.ServeHTTP(w, (&http.Request{Host: key}).WithContext(s.Ctx))
		return w
	}
}

// limiterLink counts the commands that run scripts, and can delay their replies.
type limiterLink struct {
	scripts atomic.Int64
	late    atomic.Int64 // how many more replies are late
	lateBy  time.Duration
}

func (l *limiterLink) fate(command []byte) link.Fate {
	if !bytes.Contains(command, []byte("eval")) {
		return link.Fate{}
	}
	l.scripts.Add(1)
	if l.late.Add(-1) >= 0 {
		return link.Fate{AnswerLate: l.lateBy}
	}
	return link.Fate{}
}

func TestRateLimitHoldsInAFlood(t *testing.T) {
	t.Parallel()
	for _, limit := range []int64{10, 3500} {
		playSerially(t, func(s scene) {
			var l limiterLink
			s.Fate = l.fate
			send := s.limited(s.Process(80 * time.Millisecond)[0], limit, time.Minute)
			for send("warm-up").Header().Get("RateLimit") == "" { // until it has connected
			}
			failures, before := len(s.logged("could not be checked")), l.scripts.Load()
			var served atomic.Int64
			var wg sync.WaitGroup
			for range 4000 {
				wg.Go(func() {
					for range 2 {
						if send("flood").Code == http.StatusOK {
							served.Add(1)
						}
					}
				})
			}
			require.Contains(s, send("other").Header().Get("RateLimit"), fmt.Sprintf(";a=%d;", limit-1))
			wg.Wait()
			s.Logf("limit %d: %d served, %d commands", limit, served.Load(), l.scripts.Load()-before)
			require.Equal(s, limit, served.Load())
			require.Less(s, l.scripts.Load()-before, int64(15))
			require.Len(s, s.logged("could not be checked"), failures)
		})
	}
}

// The queue takes longer than the command timeout, but Redis keeps replying.
func TestRateLimitHoldsBeyondTheCommandTimeout(t *testing.T) {
	play(t, func(s scene) {
		c := s.Process(200*time.Millisecond, holdfast.WithCommandTimeout(300*time.Millisecond))[0]
		send := s.limited(c, 2, time.Minute)
		for send("warm-up").Header().Get("RateLimit") == "" { // until it has connected
		}
		var wg sync.WaitGroup
		for range 10 {
			wg.Go(func() { assert.NotEmpty(s, send("flood").Header().Get("RateLimit")) })
		}
		wg.Wait()
	})
}

func TestRefusedKeyCostsFewCommandsAndStaysRefusedInAnOutage(t *testing.T) {
	play(t, func(s scene) {
		l := limiterLink{lateBy: time.Hour}
		s.Fate = l.fate
		send := s.limited(s.client("a"), 1, time.Minute)
		require.Equal(s, http.StatusOK, send("flood").Code)
		flood := func() {
			for range 1000 {
				require.Equal(s, http.StatusTooManyRequests, send("flood").Code)
				time.Sleep(time.Millisecond)
			}
		}
		before := l.scripts.Load()
		flood()
		require.Less(s, l.scripts.Load()-before, int64(15))

		l.late.Store(1 << 30)
		flood()
		start := time.Now()
		require.Equal(s, http.StatusOK, send("other").Code)
		require.Equal(s, 250*time.Millisecond, time.Since(start))
	})
}

// The reply that grants a whole second's permits arrives after 900 ms. They must not be used just before the next 100.
func TestLateGrantIsRequestedAgain(t *testing.T) {
	t.Parallel()
	for desc, acquire := range map[string]func(context.Context, *rlimiter.Limiter) bool{
		"Acquire":    func(ctx context.Context, l *rlimiter.Limiter) bool { return l.Acquire(ctx, 100) == nil },
		"TryAcquire": func(ctx context.Context, l *rlimiter.Limiter) bool { return l.TryAcquire(ctx, 100) == nil },
		"Allow": func(ctx context.Context, l *rlimiter.Limiter) bool {
			d, err := l.Allow(ctx, 100)
			return err == nil && d.Allowed
		},
	} {
		t.Run(desc, func(t *testing.T) {
			playSerially(t, func(s scene) {
				l := limiterLink{lateBy: 900 * time.Millisecond}
				s.Fate = l.fate
				limiter := s.client("a").RateLimiter("api")
				require.NoError(s, limiter.SetRate(s.Ctx, rlimiter.Overall, 100, time.Second))
				l.late.Store(1)
				require.True(s, acquire(s.Ctx, limiter))
				first := time.Now()
				require.NoError(s, limiter.Acquire(s.Ctx, 100))
				require.InDelta(s, time.Second, time.Since(first), float64(bubble.Moment))
			})
		})
	}
}

func TestLimiterGrantsWhenTheRoundTripExceedsTheInterval(t *testing.T) {
	play(t, func(s scene) {
		l := s.Process(300 * time.Millisecond)[0].RateLimiter("api", rlimiter.Default(rlimiter.Overall, 2, 10*time.Millisecond))
		require.NoError(s, l.Acquire(s.Ctx, 1))
		start := time.Now()
		d, err := l.Allow(s.Ctx, 1)
		require.NoError(s, err)
		require.True(s, d.Allowed)
		require.Less(s, time.Since(start), 400*time.Millisecond)
	})
}

func TestLimiterReleaseLeavesNewerGrants(t *testing.T) {
	play(t, func(s scene) {
		a, b := s.client("a").RateLimiter("api"), s.client("b").RateLimiter("api")
		require.NoError(s, a.SetRate(s.Ctx, rlimiter.Overall, 40_000, time.Minute))
		require.NoError(s, a.Acquire(s.Ctx, 20_000))
		time.Sleep(30 * time.Second)
		require.NoError(s, b.Acquire(s.Ctx, 19_000))
		require.NoError(s, a.Release(s.Ctx, 19_000))
		time.Sleep(31 * time.Second)
		free, err := a.Available(s.Ctx)
		require.NoError(s, err)
		require.EqualValues(s, 21_000, free)
	})
}

func TestWaitingForRetryAfterIsEnough(t *testing.T) {
	play(t, func(s scene) {
		send := s.limited(s.Process(100 * time.Microsecond)[0], 1, time.Second)
		require.Equal(s, http.StatusOK, send("a").Code)
		for range 3 {
			wait, err := strconv.Atoi(send("a").Header().Get("Retry-After"))
			require.NoError(s, err)
			require.Equal(s, 1, wait)
			time.Sleep(time.Second)
			require.Equal(s, http.StatusOK, send("a").Code)
		}
	})
}

func TestRateLimitFieldsStateTheRealRate(t *testing.T) {
	play(t, func(s scene) {
		c := s.client("a")
		for per, want := range map[time.Duration][2]string{
			100 * time.Millisecond:  {"q=100;w=1", "a=90;w=1"},
			300 * time.Millisecond:  {"q=100;w=3", "a=27;w=1"},
			1500 * time.Millisecond: {"q=20;w=3", "a=9;w=2"},
			time.Minute:             {"q=10;w=60", "a=9;w=60"},
		} {
			fields := s.limited(c, 10, per)("a").Header()
			assert.Equal(s, `"default";`+want[0], fields.Get("RateLimit-Policy"))
			assert.Equal(s, `"default";`+want[1], fields.Get("RateLimit"))
		}
	})
}

func TestAllowCallersThatShareACommandLeaveOnTheirOwn(t *testing.T) {
	play(t, func(s scene) {
		l := limiterLink{lateBy: time.Hour}
		s.Fate = l.fate
		c := s.client("a", holdfast.WithCommandTimeout(time.Second))
		limiter := c.RateLimiter("api", rlimiter.Default(rlimiter.Overall, 100, time.Hour))
		require.NoError(s, limiter.Acquire(s.Ctx, 1))
		l.late.Store(1 << 30)
		var wg sync.WaitGroup
		for i := range 10 {
			wg.Go(func() {
				timeout := time.Duration(2*i+1) * 100 * time.Millisecond
				ctx, cancel := context.WithTimeout(s.Ctx, timeout)
				defer cancel()
				start := time.Now()
				_, err := limiter.Allow(ctx, 1)
				assert.Equal(s, min(timeout, time.Second), time.Since(start))
				if timeout < time.Second {
					assert.ErrorIs(s, err, context.DeadlineExceeded)
				} else {
					assert.ErrorIs(s, err, holdfast.ErrUnavailable)
				}
			})
		}
		wg.Wait()
		for range 10 {
			wg.Go(func() {
				_, err := limiter.Allow(s.Ctx, 1)
				assert.ErrorIs(s, err, holdfast.ErrClosed)
			})
		}
		time.Sleep(bubble.Moment)
		require.NoError(s, c.Close())
		wg.Wait()
	})
}

// Grants that are stale when they arrive are requested again. Those replies show that Redis works.
func TestSlowRepliesDoNotOpenTheLimit(t *testing.T) {
	play(t, func(s scene) {
		l := limiterLink{lateBy: 130 * time.Millisecond}
		s.Fate = l.fate
		send := s.limited(s.client("a"), 10, time.Second)
		for range 20 {
			send("warm")
		}
		l.late.Store(1000)
		start := time.Now()
		var served atomic.Int64
		var flood sync.WaitGroup
		for range 300 {
			flood.Go(func() {
				if send("flood").Code == http.StatusOK {
					served.Add(1)
				}
			})
		}
		flood.Wait()
		require.Empty(s, s.logged("could not be checked"))
		require.LessOrEqual(s, int(served.Load()), 10*(1+int(time.Since(start)/time.Second)))
	})
}
