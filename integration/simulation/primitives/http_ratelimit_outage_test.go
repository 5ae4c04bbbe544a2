package primitives

import (
	"bytes"
	"context"
	"log/slog"
	"math/rand/v2"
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
	"github.com/holdfast-go/holdfast/rquota"
)

// limitedServer is a handler behind RateLimit. A request's key is its host.
type limitedServer struct{ http.Handler }

func (s scene) limitedServer(c *holdfast.Client, cfg holdfasthttp.RateLimitConfig) limitedServer {
	cfg.Name, cfg.Log = "default", slog.New(slog.DiscardHandler)
	cfg.Key = func(r *http.Request) string { return r.Host }
	middleware, err := holdfasthttp.RateLimit(c, cfg)
	require.NoError(s, err)
	return limitedServer{middleware(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))}
}

func (l limitedServer) send(key string) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	l.ServeHTTP(w, &http.Request{Host: key})
	return w
}

// served sends n requests at once, and returns how many were served. The others must get 429 and Retry-After.
func (l limitedServer) served(s scene, key string, n int) int {
	var served atomic.Int64
	var requests sync.WaitGroup
	for range n {
		requests.Go(func() {
			w := l.send(key)
			if w.Code == http.StatusOK {
				served.Add(1)
				return
			}
			assert.Equal(s, http.StatusTooManyRequests, w.Code)
			assert.NotEmpty(s, w.Header().Get("Retry-After"))
		})
	}
	requests.Wait()
	return int(served.Load())
}

func withLimits(limits ...rquota.Limit) holdfasthttp.RateLimitConfig {
	return holdfasthttp.RateLimitConfig{Limits: func(*http.Request) []rquota.Limit { return limits }}
}

// closedClient returns a client whose calls fail in no time.
func (s scene) closedClient() *holdfast.Client {
	c := s.Connect()
	require.NoError(s, c.Close())
	return c
}

// failScripts applies fate to every script while the returned flag is set.
func (s scene) failScripts(fate link.Fate) *atomic.Bool {
	var isFailing atomic.Bool
	s.Fate = func(command []byte) link.Fate {
		if isFailing.Load() && bytes.Contains(command, []byte("eval")) {
			return fate
		}
		return link.Fate{}
	}
	return &isFailing
}

func TestProcessLimitsByItselfWhileRedisFails(t *testing.T) {
	t.Parallel()
	for fault, fate := range map[string]link.Fate{"down": {Cut: link.Before}, "stalled": {Late: time.Hour}} {
		for kind, c := range map[string]struct {
			cfg  holdfasthttp.RateLimitConfig
			want int
		}{
			"Limit":  {holdfasthttp.RateLimitConfig{Limit: 5, Per: time.Minute}, 10},
			"Rate":   {withLimits(rquota.Rate("l", 5, time.Minute)), 15},
			"Burst":  {withLimits(rquota.Rate("l", 5, time.Minute).Burst(50)), 60},
			"Window": {withLimits(rquota.Window("l", 5, time.Minute)), 10},
			"Day":    {withLimits(rquota.Day("l", 5, time.UTC)), 10},
			"Month":  {withLimits(rquota.Month("l", 5, time.UTC).From(time.Unix(1e6, 0))), 10},
		} {
			playAs(t, fault+"/"+kind, func(s scene) {
				s.failScripts(fate).Store(true)
				api := s.limitedServer(s.Connect(), c.cfg)
				require.Equal(s, c.want, api.served(s, "a", 200))
				require.Equal(s, c.want, api.served(s, "b", 200), "each key has its own count")
				require.Empty(s, api.send("a").Header().Get("RateLimit"))
			})
		}
	}
}

func TestLocalRefusalCountsUnderNoLimit(t *testing.T) {
	play(t, func(s scene) {
		api := s.limitedServer(s.closedClient(), withLimits(rquota.Window("hour", 5, time.Hour), rquota.Window("minute", 2, time.Minute)))
		time.Sleep(10 * time.Second)
		for _, step := range []struct{ served, retryAfter int }{{4, 50}, {4, 60}, {2, 3480}, {4, 60}} {
			require.Equal(s, step.served, api.served(s, "a", 100))
			require.Equal(s, strconv.Itoa(step.retryAfter), api.send("a").Header().Get("Retry-After"))
			time.Sleep(time.Duration(step.retryAfter) * time.Second)
		}
	})
}

func TestCanceledRequestIsNotCountedLocally(t *testing.T) {
	play(t, func(s scene) {
		api := s.limitedServer(s.closedClient(), holdfasthttp.RateLimitConfig{Limit: 1, Per: time.Hour})
		ctx, cancel := context.WithCancel(s.Ctx)
		cancel()
		w := httptest.NewRecorder()
		api.ServeHTTP(w, (&http.Request{Host: "a"}).WithContext(ctx))
		require.Equal(s, http.StatusServiceUnavailable, w.Code)
		require.Equal(s, 2, api.served(s, "a", 10))
	})
}

func TestChangedLimitAppliesAtOnceWhileRedisFails(t *testing.T) {
	play(t, func(s scene) {
		plan := []rquota.Limit{rquota.Day("l", 5, time.UTC)}
		api := s.limitedServer(s.closedClient(), withLimits(plan...))
		require.Equal(s, 10, api.served(s, "a", 100))
		plan[0] = rquota.Day("l", 20, time.UTC)
		require.Equal(s, 40, api.served(s, "a", 100))
		plan[0] = rquota.Day("l", 5, time.UTC)
		require.Zero(s, api.served(s, "a", 100))
	})
}

func TestLocalCountIsDroppedWhenRedisAdmitsTheKey(t *testing.T) {
	play(t, func(s scene) {
		isDown := s.failScripts(link.Fate{Cut: link.Before})
		api := s.limitedServer(s.Connect(), withLimits(rquota.Day("l", 5, time.UTC)))
		for range 2 {
			isDown.Store(true)
			require.Equal(s, 10, api.served(s, "a", 20))
			time.Sleep(time.Minute) // until the client has stopped retrying
			isDown.Store(false)
			w := api.send("a")
			require.Equal(s, http.StatusOK, w.Code)
			require.NotEmpty(s, w.Header().Get("RateLimit"))
		}
	})
}

// Redis fails for some keys only, as a cluster does while one node is down.
func TestHealthyKeyKeepsTheLocalCountsOfOthers(t *testing.T) {
	play(t, func(s scene) {
		cfg := withLimits(rquota.Day("l", 5, time.UTC))
		cfg.Name = "default"
		require.NoError(s, s.Admin.Set(s.Ctx, cfg.QuotaName("failing"), "not a quota", 0).Err())
		api := s.limitedServer(s.Connect(), cfg)
		served := 0
		for i := range 30 {
			served += api.served(s, "failing", 3)
			require.NotEmpty(s, api.send(strconv.Itoa(i)).Header().Get("RateLimit"))
			time.Sleep(5 * time.Minute)
		}
		require.Equal(s, 10, served)
	})
}

// The checks of 20 periods wait for a stalled Redis, and then fail together.
func TestChecksThatFailTogetherCountWhenTheyArrived(t *testing.T) {
	play(t, func(s scene) {
		const per = 10 * time.Millisecond
		s.failScripts(link.Fate{Late: time.Hour}).Store(true)
		c := s.Connect()
		api := s.limitedServer(c, holdfasthttp.RateLimitConfig{Limit: 1, Per: per})
		var requests sync.WaitGroup
		for range 20 {
			requests.Go(func() { assert.Equal(s, http.StatusOK, api.send("a").Code) })
			time.Sleep(per)
		}
		require.NoError(s, c.Close())
		requests.Wait()
	})
}

// A greedy client sends each request to a process with Redis. A process without Redis must serve all that the first has
// served. Both start shortly before a short period, so that a local window which is too long overlaps three periods.
func TestKeyWithinItsLimitsIsNeverRefusedLocally(t *testing.T) {
	t.Parallel()
	newYork, err := time.LoadLocation("America/New_York")
	require.NoError(t, err)
	shortDay := time.Date(2000, time.April, 2, 0, 0, 0, 0, newYork)
	shortMonth := time.Date(2001, time.January, 31, 0, 0, 0, 0, time.UTC)
	for kind, c := range map[string]struct {
		start  time.Time
		period time.Duration
		cfg    func(n, burst int64) holdfasthttp.RateLimitConfig
	}{
		"Limit": {shortDay, time.Minute, func(n, _ int64) holdfasthttp.RateLimitConfig {
			return holdfasthttp.RateLimitConfig{Limit: n, Per: time.Minute}
		}},
		"Rate": {shortDay, time.Minute, func(n, burst int64) holdfasthttp.RateLimitConfig {
			return withLimits(rquota.Rate("l", n, time.Minute).Burst(burst))
		}},
		"Window": {shortDay, time.Minute, func(n, _ int64) holdfasthttp.RateLimitConfig {
			return withLimits(rquota.Window("l", n, time.Minute))
		}},
		"Day": {shortDay, 24 * time.Hour, func(n, _ int64) holdfasthttp.RateLimitConfig {
			return withLimits(rquota.Day("l", n, newYork))
		}},
		"Month": {shortMonth, 30 * 24 * time.Hour, func(n, _ int64) holdfasthttp.RateLimitConfig {
			return withLimits(rquota.Month("l", n, time.UTC).From(shortMonth))
		}},
		"several": {shortDay, time.Minute, func(n, burst int64) holdfasthttp.RateLimitConfig {
			return withLimits(rquota.Rate("r", n, 10*time.Second).Burst(burst), rquota.Window("w", 3*n, time.Minute))
		}},
	} {
		for seed := range uint64(4) {
			playAs(t, kind+"/"+strconv.FormatUint(seed, 10), func(s scene) {
				random := rand.New(rand.NewPCG(seed, 0))
				upTo := func(d time.Duration) time.Duration { return time.Duration(1 + random.Int64N(int64(d))) }
				time.Sleep(time.Until(c.start) - upTo(c.period/30))
				cfg := c.cfg(1+random.Int64N(5), 1+random.Int64N(20))
				healthy := s.limitedServer(s.Client(s.Dial(0, bubble.Instant), holdfast.WithoutReports()), cfg)
				failing := s.limitedServer(s.closedClient(), cfg)
				for end := c.start.Add(3 * c.period); time.Now().Before(end); {
					w := healthy.send("a")
					require.NotEmpty(s, w.Header().Get("RateLimit"))
					if w.Code == http.StatusOK {
						require.Equal(s, http.StatusOK, failing.send("a").Code, "at %v", time.Now())
						continue
					}
					seconds, err := strconv.Atoi(w.Header().Get("Retry-After"))
					require.NoError(s, err)
					time.Sleep(time.Duration(seconds) * time.Second)
					if random.IntN(4) == 0 {
						time.Sleep(upTo(c.period))
					}
				}
			})
		}
	}
}
