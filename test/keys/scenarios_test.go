package keys

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/holdfasthttp"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/relection"
	"github.com/holdfast-go/holdfast/rgroup"
	"github.com/holdfast-go/holdfast/rlimiter"
	"github.com/holdfast-go/holdfast/rlock"
	"github.com/holdfast-go/holdfast/rquota"
	"github.com/holdfast-go/holdfast/rsemaphore"
)

const (
	name = "order:12345"
	// queued ends a key that shows that a client waits.
	queued = ":tickets"
)

var tokenTTL = holdfast.WithTokenTTL(time.Hour)

var scenarios = []scenario{
	{"Lock", name, plainLock},
	{"SpinLock", name, spinLock},
	{"MultiLock", name + "[ab]", multiLock},
	{"Quorum", name, quorum},
	{"FairLock", name, fairLock},
	{"FencedLock", name, fencedLock()},
	{"FencedLock with WithTokenTTL", name, fencedLock(tokenTTL)},
	{"RWLock", name, rwLock},
	{"Semaphore", name, semaphore},
	{"ExpirableSemaphore with WithLimit", name, expirable((*rsemaphore.Expirable).WithLimit)},
	{"ExpirableSemaphore with WithDefault", name, expirable((*rsemaphore.Expirable).WithDefault)},
	{"Latch", name, latch},
	{"RateLimiter", name, limiter(rlimiter.Overall)},
	{"RateLimiter with KeepAlive", name, limiter(rlimiter.Overall, rlimiter.KeepAlive(time.Hour))},
	{"RateLimiter with PerClient", name, limiter(rlimiter.PerClient)},
	{"Quota", name, quota},
	{"Election", name, election()},
	{"Election with WithTokenTTL", name, election(tokenTTL)},
	{"Group", name + "(:shard:[ab])?", group()},
	{"Group with WithTokenTTL", name + "(:shard:[ab])?", group(tokenTTL)},
	{"ByName", name, byName},
	{"Guard", name, guard},
	{"Ensure", name, ensure},
	{"Idempotent", name, idempotent},
	{"RunJob", name, runJob},
	{"Idempotency", `idempotency:[\w:-]+`, idempotency},
	{"RateLimit with Limit", `ratelimit:[\w:-]+`, rateLimit(holdfasthttp.RateLimitConfig{Name: "default", Limit: 1, Per: time.Hour})},
	{"RateLimit with Limits", `ratelimit:[\w:-]+`, rateLimit(holdfasthttp.RateLimitConfig{Name: "default", Limits: planLimits})},
	{everyClient, name, diagnostics},
}

func plainLock(s *stage) {
	s.between(func(c *holdfast.Client) section { return locked(c.Lock(name)) }, queued)
	c, ctx := s.client(), s.Context()
	h, err := c.Lock(name).Lock(ctx)
	s.ok(err)
	s.ok(c.Lock(name).Do(h.Context(), nothing, holdfast.Lease(redistest.Never)))
	handle, err := h.Detach()
	s.ok(err)
	h, err = s.client().Resume(ctx, handle)
	s.ok(err)
	s.ok(h.AtLeast(time.Minute))
	s.ok(h.Unlock(ctx))
	_, err = c.Lock(name).ForceUnlock(ctx)
	s.ok(err)
}

func spinLock(s *stage) {
	backoff := rlock.ConstantBackoff(10 * time.Millisecond)
	s.between(func(c *holdfast.Client) section { return locked(c.SpinLock(name, backoff)) }, reported)
}

func multiLock(s *stage) {
	s.between(func(c *holdfast.Client) section { return locked(c.MultiLock(c.Lock(name+"a"), c.Lock(name+"b"))) }, queued)
}

func quorum(s *stage) {
	var first, second []holdfast.Locker
	for range 3 {
		srv := redistest.Start(s.T)
		first, second = append(first, s.clientOf(srv).Lock(name)), append(second, s.clientOf(srv).Lock(name))
	}
	s.contend(locked(rlock.Quorum(first...)), locked(rlock.Quorum(second...)), queued)
}

func fairLock(s *stage) {
	s.between(func(c *holdfast.Client) section { return locked(c.FairLock(name)) }, ":alive")
}

func fencedLock(opts ...holdfast.Option) func(*stage) {
	return func(s *stage) {
		s.ok(s.client(opts...).FencedLock(name).RaiseToken(s.Context(), 10))
		s.between(func(c *holdfast.Client) section { return locked(c.FencedLock(name)) }, queued, opts...)
	}
}

func rwLock(s *stage) {
	a, b := s.client().RWLock(name), s.client().RWLock(name)
	s.contend(locked(a.Read()), locked(b.Write()), ":writers")
	s.contend(locked(a.Write()), locked(b.Read()), ":readers")
}

func semaphore(s *stage) {
	s.between(func(c *holdfast.Client) section {
		sem := c.Semaphore(name).WithDefault(1)
		return func(ctx context.Context, fn func(context.Context) error) error {
			if err := sem.Acquire(ctx, 1); err != nil {
				return err
			}
			return errors.Join(fn(ctx), sem.Release(ctx, 1))
		}
	}, queued)
}

func expirable(limited func(*rsemaphore.Expirable, int64) *rsemaphore.Expirable) func(*stage) {
	return func(s *stage) {
		of := func(c *holdfast.Client) *rsemaphore.Expirable { return limited(c.ExpirableSemaphore(name), 1) }
		s.between(func(c *holdfast.Client) section {
			return func(ctx context.Context, fn func(context.Context) error) error { return of(c).Do(ctx, fn) }
		}, queued)
		sem, ctx := of(s.client()), s.Context()
		p, err := sem.Acquire(ctx, holdfast.Lease(redistest.Never))
		s.ok(err)
		s.ok(sem.Extend(ctx, p.ID(), time.Hour))
		handle, err := p.Detach()
		s.ok(err)
		p, err = of(s.client()).Resume(ctx, handle)
		s.ok(err)
		s.ok(p.Release(ctx))
	}
}

func latch(s *stage) {
	l, ctx := s.client().Latch(name), s.Context()
	_, err := l.TrySetCount(ctx, 1)
	s.ok(err)
	s.block(s.client().Latch(name).Await, ":opened")
	s.ok(l.CountDown(ctx))
	s.ok(l.Await(ctx))
}

func limiter(kind rlimiter.Kind, opts ...rlimiter.RateOption) func(*stage) {
	return func(s *stage) {
		l, ctx := s.client().RateLimiter(name, rlimiter.Default(kind, 2, time.Hour, opts...)), s.Context()
		s.ok(l.Acquire(ctx, 1))
		s.ok(l.Release(ctx, 1))
		_, err := l.Allow(ctx, 2)
		s.ok(err)
		if kind == rlimiter.PerClient { // no other client competes, so there is no queue
			require.ErrorIs(s, l.TryAcquire(ctx, 1), holdfast.ErrNotAcquired)
			return
		}
		s.block(func(ctx context.Context) error { return l.Acquire(ctx, 1) }, queued)
	}
}

func planLimits(*http.Request) []rquota.Limit {
	return []rquota.Limit{rquota.Rate("hour", 1, time.Hour), rquota.Rate("day", 100, 24*time.Hour)}
}

func quota(s *stage) {
	limits := []rquota.Limit{rquota.Rate("second", 10, time.Second).Burst(1), rquota.Window("day", 100_000, 24*time.Hour)}
	q, ctx := s.client().Quota(name, limits...), s.Context()
	grant, err := q.Acquire(ctx)
	s.ok(err)
	s.ok(grant.Settle(ctx, rquota.Cost("second", 3)))
	s.ok(q.Pause(ctx, time.Minute))
	s.block(func(ctx context.Context) error {
		_, err := q.Acquire(ctx)
		return err
	}, ":limits")
	_, err = q.Allow(ctx)
	s.ok(err)
}

func election(opts ...holdfast.Option) func(*stage) {
	return func(s *stage) {
		s.between(func(c *holdfast.Client) section {
			return func(ctx context.Context, fn func(context.Context) error) error {
				errDone := errors.New("done")
				err := c.Election(name).Run(ctx, func(ctx context.Context, term relection.Term) error {
					return cmp.Or(term.Proclaim(ctx, "10.0.0.1:8080"), fn(ctx), errDone)
				})
				if errors.Is(err, errDone) {
					return nil
				}
				return err
			}
		}, queued, opts...)
	}
}

// group makes a member wait for a shard whose lock another client holds. A second member then joins.
func group(opts ...holdfast.Option) func(*stage) {
	return func(s *stage) {
		ctx, cancel := context.WithCancel(s.Context())
		defer cancel()
		var members errgroup.Group
		join := func() {
			g := s.client(opts...).Group(name)
			members.Go(func() error {
				return g.Serve(ctx, []string{"a", "b"}, func(ctx context.Context, _ rgroup.Shard) error {
					<-ctx.Done()
					return nil
				})
			})
		}
		c := s.client(opts...)
		s.ok(c.FencedLock(name+":shard:a").Do(ctx, func(context.Context) error {
			join()
			s.awaitKey(queued)
			return nil
		}))
		join()
		for list, err := range c.Group(name).Watch(ctx) {
			s.ok(err)
			if len(list) == 2 && len(list[0].Shards) == 1 && len(list[1].Shards) == 1 {
				break
			}
		}
		s.awaitKey(":leader")
		cancel()
		require.ErrorIs(s, members.Wait(), context.Canceled)
	}
}

func byName(s *stage) {
	of := func(lock, unlock func(context.Context, string) error) section {
		return func(ctx context.Context, fn func(context.Context) error) error {
			ctx = holdfast.WithOwner(ctx)
			if err := lock(ctx, name); err != nil {
				return err
			}
			return errors.Join(fn(ctx), unlock(ctx, name))
		}
	}
	a, b := s.client().ByName(), s.client().ByName()
	s.contend(of(a.RLock, a.RUnlock), of(b.Lock, b.Unlock), ":writers")
	s.contend(of(a.Lock, a.Unlock), of(b.RLock, b.RUnlock), ":readers")
}

func guard(s *stage) {
	s.between(func(c *holdfast.Client) section {
		return func(ctx context.Context, fn func(context.Context) error) error {
			guarded := holdfast.Guard(c, func(n string) string { return n }, func(ctx context.Context, _ string) (int, error) { return 0, fn(ctx) })
			_, err := guarded(ctx, name)
			return err
		}
	}, queued)
}

// reported ends the key of reports. Waiters of a spin lock, Ensure and Idempotent may write no other key.
const reported = "holdfast:waits"

func ensure(s *stage) {
	s.between(func(c *holdfast.Client) section {
		return func(ctx context.Context, fn func(context.Context) error) error {
			_, err := holdfast.Ensure(ctx, c, name,
				func(context.Context) (int, bool, error) { return 0, false, nil },
				func(ctx context.Context) (int, error) { return 0, fn(ctx) })
			return err
		}
	}, reported)
}

func idempotent(s *stage) {
	s.between(func(c *holdfast.Client) section {
		return func(ctx context.Context, fn func(context.Context) error) error {
			_, err := c.Idempotent(ctx, name, time.Hour, func(ctx context.Context) ([]byte, error) { return nil, fn(ctx) }, holdfast.Wait(redistest.Never))
			return err
		}
	}, reported)
}

func runJob(s *stage) {
	s.between(func(c *holdfast.Client) section {
		return func(ctx context.Context, fn func(context.Context) error) (result error) {
			ctx, cancel := context.WithCancel(ctx)
			defer cancel()
			err := c.RunJob(ctx, name, holdfast.Job{
				Next: func(after time.Time) time.Time { return after.Truncate(time.Millisecond).Add(time.Millisecond) },
				Func: func(ctx context.Context, _ time.Time) error {
					defer cancel()
					result = fn(ctx)
					return nil
				},
			})
			if errors.Is(err, context.Canceled) {
				return result
			}
			return err
		}
	}, reported)
}

func caller(*http.Request) string { return "customer" }

// post sends a request with an idempotency key, and returns the status.
func post(h http.Handler) int {
	w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodPost, "/orders", nil)
	r.Header.Set("Idempotency-Key", "1")
	h.ServeHTTP(w, r)
	return w.Code
}

func idempotency(s *stage) {
	once, err := holdfasthttp.Idempotency(s.client(), holdfasthttp.IdempotencyConfig{Caller: caller})
	s.ok(err)
	var duplicate int
	h := once(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		duplicate = post(once(http.NotFoundHandler()))
		w.WriteHeader(http.StatusOK)
	}))
	require.Equal(s, http.StatusOK, post(h))
	require.Equal(s, http.StatusConflict, duplicate)
	require.Equal(s, http.StatusOK, post(h))
}

func rateLimit(cfg holdfasthttp.RateLimitConfig) func(*stage) {
	cfg.Key, cfg.Timeout = caller, redistest.Hang
	return func(s *stage) {
		limit, err := holdfasthttp.RateLimit(s.client(), cfg)
		s.ok(err)
		h := limit(http.NotFoundHandler())
		require.Equal(s, http.StatusNotFound, post(h))
		require.Equal(s, http.StatusTooManyRequests, post(h))
	}
}

func diagnostics(s *stage) {
	c, ctx := s.client(), s.Context()
	s.ok(c.Ping(ctx))
	_, err := c.Diagnose(ctx)
	s.ok(err)
	_, err = c.Inspect(ctx, name)
	s.ok(err)
	_, err = c.Waits(ctx)
	s.ok(err)
	for _, err := range c.Locks(ctx, "*") {
		s.ok(err)
	}
}
