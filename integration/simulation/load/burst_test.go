package load

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/holdfasthttp"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/integration/simulation/server"
	"github.com/holdfast-go/holdfast/internal/conn/throttle"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
	"github.com/holdfast-go/holdfast/internal/testkit/load"
	"github.com/holdfast-go/holdfast/rlock"
	"github.com/holdfast-go/holdfast/rquota"
)

// The server needs longer than the command timeout for all calls, but it keeps replying.
func TestNoCallOfABurstFails(t *testing.T) {
	const names, cost = 4000, time.Millisecond
	type release = func(context.Context) error
	for kind, try := range map[string]func(context.Context, *holdfast.Client, string) (release, error){
		"lock": func(ctx context.Context, c *holdfast.Client, name string) (release, error) {
			h, err := c.Lock(name).TryLock(ctx)
			return h.Unlock, err
		},
		"semaphore": func(ctx context.Context, c *holdfast.Client, name string) (release, error) {
			s := c.Semaphore(name).WithDefault(1)
			return func(ctx context.Context) error { return s.Release(ctx, 1) }, s.TryAcquire(ctx, 1)
		},
		"quota": func(ctx context.Context, c *holdfast.Client, name string) (release, error) {
			_, err := c.Quota(name, rquota.Rate("r", 1, time.Hour)).Allow(ctx)
			return func(context.Context) error { return nil }, err
		},
	} {
		t.Run(kind, func(t *testing.T) {
			bubble.Play(t, func(s *bubble.Scene) {
				s.Servers[0].SetScriptTime(cost)
				var log strings.Builder
				c, releases := s.Connect(holdfast.WithoutReports(), holdfast.WithLogger(slog.New(slog.NewTextHandler(&log, nil)))), make([]release, names)
				var calls errgroup.Group
				for i := range releases {
					calls.Go(func() (err error) {
						releases[i], err = try(s.Ctx, c, strconv.Itoa(i))
						return err
					})
				}
				require.NoError(s, calls.Wait())
				for _, release := range releases {
					calls.Go(func() error { return release(s.Ctx) })
				}
				synctest.Wait()
				require.NoError(s, c.Shutdown(s.Ctx))
				require.NoError(s, calls.Wait())
				require.Equal(s, 1, strings.Count(log.String(), "are held back"), log.String())
			})
		})
	}
}

func TestCallThatKeepsFailingTimesOutInABurst(t *testing.T) {
	bubble.Play(t, func(s *bubble.Scene) {
		s.Servers[0].SetScriptTime(time.Millisecond / 4)
		p, c := s.ConnectVia(holdfast.WithoutReports())
		isBad := func(cmd []string) bool { return slices.Contains(cmd, "bad") }
		p.Add(faultproxy.Rule{Match: isBad, Do: faultproxy.Refusal("TRYAGAIN Multiple keys request during rehashing of slot")})
		ctx, cancel := context.WithTimeout(s.Ctx, 8*time.Second)
		var others sync.WaitGroup
		defer others.Wait()
		defer cancel()
		for i := range 1100 {
			others.Go(func() {
				for c.Lock(strconv.Itoa(i)).Do(ctx, func(context.Context) error { return nil }) == nil {
					continue
				}
			})
		}
		start := time.Now()
		_, err := c.Lock("bad").TryLock(ctx)
		require.ErrorIs(s, err, holdfast.ErrUnavailable)
		s.RequireElapsed(start, 3*time.Second, 0, "the call ended")
	})
}

// burst starts n calls of TryLock without a deadline, each on its own name.
func burst(s *bubble.Scene, c *holdfast.Client, n int) *errgroup.Group {
	var calls errgroup.Group
	for i := range n {
		calls.Go(func() error { return bubble.ErrOf(c.Lock(strconv.Itoa(i)).TryLock(context.WithoutCancel(s.Ctx))) })
	}
	return &calls
}

func TestBurstWithReplicasDelaysNeitherWaitNorExtend(t *testing.T) {
	bubble.Play(t, func(s *bubble.Scene) {
		s.Servers[0].SetScriptTime(100 * time.Microsecond)
		s.Servers[0].AddReplica(30 * time.Millisecond)
		c := s.Client(s.Dial(0, 30*time.Millisecond), holdfast.WithoutReports(), holdfast.WithReplicas(1, time.Second))
		require.NoError(s, bubble.ErrOf(s.Connect().Lock("busy").Lock(s.Ctx)))
		h, err := c.Lock("extended").Lock(s.Ctx, holdfast.Lease(4*time.Second))
		require.NoError(s, err)
		calls, start := burst(s, c, 5000), time.Now()
		synctest.Wait()
		var beside errgroup.Group
		wait := holdfast.Wait(100 * time.Millisecond)
		beside.Go(func() error { return h.Extend(s.Ctx, time.Minute) })
		beside.Go(func() error { return bubble.ErrOf(c.Lock("free").TryLock(s.Ctx, wait)) })
		beside.Go(func() error { return c.Semaphore("permits").WithDefault(1).TryAcquire(s.Ctx, 1, wait) })
		require.ErrorIs(s, bubble.ErrOf(c.Lock("busy").TryLock(s.Ctx, wait)), holdfast.ErrNotAcquired)
		require.NoError(s, beside.Wait())
		require.Less(s, time.Since(start), 500*time.Millisecond)
		require.NoError(s, calls.Wait())
		require.LessOrEqual(s, s.Link(c).Connections(), 20)
	})
}

// A request of the flood is held back for longer than Timeout. The server replies to others meanwhile.
func TestRateLimitFailsOpenOnlyOnASilentServer(t *testing.T) {
	for kind, cfg := range map[string]holdfasthttp.RateLimitConfig{
		"limiter": {Name: "api", Limit: 1, Per: time.Hour},
		"quota":   {Name: "api", Limits: func(*http.Request) []rquota.Limit { return []rquota.Limit{rquota.Rate("r", 1, time.Hour)} }},
	} {
		t.Run(kind, func(t *testing.T) {
			bubble.Play(t, func(s *bubble.Scene) {
				const timeout = 250 * time.Millisecond
				s.Servers[0].SetScriptTime(100 * time.Microsecond)
				c := s.Connect(holdfast.WithoutReports())
				cfg.Key, cfg.Log = func(*http.Request) string { return "" }, slog.New(slog.DiscardHandler)
				status := func() int {
					limited, err := holdfasthttp.RateLimit(c, cfg) // a new one remembers no refusal
					require.NoError(s, err)
					reply := httptest.NewRecorder()
					limited(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})).ServeHTTP(reply, httptest.NewRequest(http.MethodGet, "/", nil))
					return reply.Code
				}
				require.Equal(s, http.StatusOK, status())
				calls, start := burst(s, c, 15_000), time.Now()
				synctest.Wait()
				require.Equal(s, http.StatusTooManyRequests, status())
				require.Greater(s, time.Since(start), 5*timeout, "a burst may take longer than an overload")
				require.NoError(s, calls.Wait())

				s.Servers[0].Stall(time.Second)
				for i := range 1100 {
					calls.Go(func() error { return bubble.ErrOf(c.Lock("more" + strconv.Itoa(i)).TryLock(s.Ctx)) })
				}
				synctest.Wait()
				start = time.Now()
				require.Equal(s, http.StatusOK, status())
				s.RequireElapsed(start, timeout, 0, "it failed open")
				require.NoError(s, calls.Wait())
			})
		})
	}
}

// Redis keeps replying to others, but calls arrive faster than that for longer than a request may wait.
func TestRateLimitTreatsALastingOverloadAsAFailure(t *testing.T) {
	bubble.Play(t, func(s *bubble.Scene) {
		const timeout, rate = 250 * time.Millisecond, 4000
		s.Servers[0].SetScriptTime(500 * time.Microsecond)
		limited, err := holdfasthttp.RateLimit(s.Connect(), holdfasthttp.RateLimitConfig{
			Name:  "default",
			Limit: 1, Per: time.Hour, Key: func(r *http.Request) string { return r.Host }, Log: slog.New(slog.DiscardHandler),
		})
		require.NoError(s, err)
		send := func(key string) *httptest.ResponseRecorder {
			reply := httptest.NewRecorder()
			limited(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})).ServeHTTP(reply, &http.Request{Host: key})
			return reply
		}
		require.Equal(s, http.StatusOK, send("flood").Code)
		require.Equal(s, http.StatusTooManyRequests, send("flood").Code)

		var decided, unchecked atomic.Int64
		var requests sync.WaitGroup
		for i := range 6 * rate {
			if i%100 == 0 {
				requests.Go(func() { assert.Equal(s, http.StatusTooManyRequests, send("flood").Code) })
			}
			requests.Go(func() {
				start, reply := time.Now(), send(strconv.Itoa(i))
				assert.Equal(s, http.StatusOK, reply.Code)
				if i < 2*rate || i >= 5*rate { // the overload begins, or its queue drains
					return
				}
				assert.LessOrEqual(s, time.Since(start), 4*timeout+timeout/10)
				if reply.Header().Get("RateLimit") == "" {
					unchecked.Add(1)
				} else {
					decided.Add(1)
				}
			})
			time.Sleep(time.Second / rate)
		}
		requests.Wait()
		require.Positive(s, unchecked.Load())
		require.Greater(s, float64(decided.Load()), 0.8*3*2000/(1+server.CleanupCost), "80 % of the capacity")
	})
}

func TestBurstOfIdempotentCallsNeedsFewConnections(t *testing.T) {
	bubble.Play(t, func(s *bubble.Scene) {
		s.Servers[0].SetScriptTime(10 * time.Microsecond)
		c := s.Connect()
		var calls errgroup.Group
		for i := range 500 {
			calls.Go(func() error {
				return bubble.ErrOf(c.Idempotent(s.Ctx, strconv.Itoa(i), time.Minute, func(context.Context) ([]byte, error) { return nil, nil }))
			})
		}
		require.NoError(s, calls.Wait())
		require.LessOrEqual(s, s.Link(c).Connections(), 20)
	})
}

func TestOverloadedServersServeCompositeLocks(t *testing.T) {
	for kind, servers := range map[string]int{"multi": 1, "quorum": 3} {
		t.Run(kind, func(t *testing.T) {
			bubble.PlayOn(t, servers, func(s *bubble.Scene) {
				for _, server := range s.Servers {
					server.SetScriptTime(time.Millisecond)
				}
				p, capacity := s.Process(bubble.RoundTrip, holdfast.WithLoadSheddingAbove(0)), 250.0 // the default exceeds that capacity
				open := func(name string) rlock.Locker { return p[0].MultiLock(p[0].Lock(name), p[0].Lock(name+"b")) }
				if kind == "quorum" {
					capacity = 500
					open = func(name string) rlock.Locker { return rlock.Quorum(p[0].Lock(name), p[1].Lock(name), p[2].Lock(name)) }
				}
				plan := load.Plan{Rate: 2 * capacity, Warmup: 2 * time.Second, Window: 2 * time.Second}
				result, err := load.Run(s.Ctx, plan, func(ctx context.Context, r load.Request) error {
					if err := open(strconv.Itoa(r.Index)).Do(ctx, r.Work); errors.Is(err, holdfast.ErrNotAcquired) {
						return err
					}
					return nil
				})
				require.NoError(s, err)
				s.Log(result)
				require.Greater(s, result.Served, 0.6*capacity) // each server of a quorum admits other calls
			})
		})
	}
}

func TestShutdownEndsHeldCallsAndLeavesNothing(t *testing.T) {
	bubble.Play(t, func(s *bubble.Scene) {
		s.Servers[0].SetScriptTime(100 * time.Microsecond)
		c := s.Connect(holdfast.WithoutReports())
		calls := burst(s, c, 3000)
		synctest.Wait()
		require.NoError(s, c.Shutdown(s.Ctx))
		require.ErrorIs(s, calls.Wait(), holdfast.ErrClosed)
		require.Empty(s, s.Servers[0].DB().Keys())
	})
}

// Together the clients send more than the slowed server runs within the read timeout, so the first commands time out. All
// the work gets done. A client that loses all its connections may get no reply for the command timeout, so a release can
// return early and finish in the background.
func TestRetriesOfAFleetDoNotKeepTheServerOverloaded(t *testing.T) {
	const clients, each, cost = 60, 60, time.Millisecond
	for _, shedAbove := range []int{0, throttle.DefaultRate} {
		bubble.Play(t, func(s *bubble.Scene) {
			s.Servers[0].SetScriptTime(cost)
			ctx, cancel := context.WithTimeout(s.Ctx, 3*2*clients*each*cost) // three times what the server needs
			defer cancel()
			var calls errgroup.Group
			for i := range clients {
				c := s.Connect(holdfast.WithoutReports(), holdfast.WithLoadSheddingAbove(shedAbove))
				for j := range each {
					calls.Go(func() error {
						return c.Lock(strconv.Itoa(i*each+j)).Do(ctx, func(context.Context) error { return nil })
					})
				}
			}
			require.NoError(s, calls.Wait(), "shedding above %d", shedAbove)
			<-ctx.Done()
			for i := range clients * each {
				require.False(s, s.Servers[0].DB().Exists(strconv.Itoa(i)), "every release has arrived")
			}
		})
	}
}
