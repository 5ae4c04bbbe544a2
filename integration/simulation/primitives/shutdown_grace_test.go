package primitives

import (
	"context"
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/relection"
	"github.com/holdfast-go/holdfast/rgroup"
)

// graceful are the ways to run a function that has a grace.
var graceful = map[string]runner{
	"Ensure": func(ctx context.Context, p process, fn func(context.Context) error) error {
		load := func(context.Context) (int, bool, error) { return 0, false, nil }
		return bubble.ErrOf(holdfast.Ensure(ctx, p[0], "g", load, func(ctx context.Context) (int, error) { return 1, fn(ctx) }))
	},
	"Idempotent": func(ctx context.Context, p process, fn func(context.Context) error) error {
		return bubble.ErrOf(p[0].Idempotent(ctx, "g", time.Hour, func(ctx context.Context) ([]byte, error) { return nil, fn(ctx) }))
	},
}

// chargeInLayers works for commitTime unless ctx ends, and then acquires each kind of thing.
func chargeInLayers(ctx context.Context, c *holdfast.Client) error {
	if !task.Sleep(commitTime, ctx.Done()) {
		return context.Cause(ctx)
	}
	return c.Lock("account").Do(ctx, func(ctx context.Context) error {
		return c.ExpirableSemaphore("bank").WithLimit(1).Do(ctx, func(ctx context.Context) error {
			return bubble.ErrOf(c.Idempotent(ctx, "step", time.Hour, func(ctx context.Context) ([]byte, error) { return nil, ctx.Err() }))
		})
	})
}

func TestFunctionWithAGraceFinishes(t *testing.T) {
	t.Parallel()
	arounds := map[string]runner{
		"alone": func(ctx context.Context, _ process, fn func(context.Context) error) error { return fn(ctx) },
		"Do":    runners["plain"],
		"Lock":  acquirers["plain"],
		"a leader": func(ctx context.Context, p process, fn func(context.Context) error) error {
			return p[0].Election("n").Run(ctx, func(ctx context.Context, _ relection.Term) error { return fn(ctx) })
		},
		"a shard": func(ctx context.Context, p process, fn func(context.Context) error) error {
			return p[0].Group("n").Serve(ctx, []string{"1"}, func(ctx context.Context, _ rgroup.Shard) error { return fn(ctx) })
		},
	}
	for name, run := range graceful {
		for aroundName, around := range arounds {
			playAs(t, name+"/"+aroundName, func(s scene) {
				p := s.clients("app")
				begun, result := make(chan struct{}), make(chan error, 1)
				outer := asyncErr(func() error {
					return around(s.Ctx, p, func(ctx context.Context) error {
						result <- run(ctx, p, func(ctx context.Context) error {
							close(begun)
							return chargeInLayers(ctx, p[0])
						})
						return holdfast.ErrClosed
					})
				})
				<-begun
				// The nested Do has to wait for another process.
				s.must(s.client("other").Lock("account").Lock(s.Ctx, holdfast.Lease(2*commitTime)))
				s.requireShutDown(p)
				require.NoError(s, <-result)
				require.ErrorIs(s, (<-outer).Err, holdfast.ErrClosed)
				require.Empty(s, s.holders("n"))
			})
		}
	}
}

func TestResultIsStoredInTheGrace(t *testing.T) {
	play(t, func(s scene) {
		c, charges := s.client("app"), 0
		charge := func(ctx context.Context) ([]byte, error) {
			charges++
			return []byte("paid"), chargeInLayers(ctx, c)
		}
		first := s.blocked(func() (*holdfast.Hold, error) {
			return nil, bubble.ErrOf(c.Idempotent(s.Ctx, "payment", time.Hour, charge))
		})
		request := s.blocked(func() (*holdfast.Hold, error) {
			assert.Equal(s, http.StatusCreated, s.pay(s.Ctx, c, func(w http.ResponseWriter, r *http.Request) {
				if task.Sleep(commitTime, r.Context().Done()) && assert.NoError(s, c.Lock("cart").Do(r.Context(), nothing)) {
					w.WriteHeader(http.StatusCreated)
				}
			}))
			return nil, nil
		})
		require.NoError(s, c.Shutdown(s.Ctx))
		require.NoError(s, (<-first).Err)
		<-request
		require.Equal(s, holdfast.Result{Value: []byte("paid"), Replayed: true}, must(s.Connect().Idempotent(s.Ctx, "payment", time.Hour, charge)))
		require.Equal(s, 1, charges)
		require.Equal(s, http.StatusCreated, s.retry())
	})
}

func TestGraceIsBounded(t *testing.T) {
	t.Parallel()
	for name, run := range graceful {
		for timeout, grace := range map[time.Duration]time.Duration{time.Hour: graceTime, 2 * time.Second: time.Second} {
			playAs(t, name+"/"+timeout.String(), func(s scene) {
				p := s.clients("app")
				s.must(s.client("other").Lock("busy").Lock(s.Ctx))
				waiter := s.blocked(func() (*holdfast.Hold, error) { return p[0].Lock("busy").Lock(s.Ctx) })
				result := s.blocked(func() (*holdfast.Hold, error) {
					return nil, run(s.Ctx, p, func(ctx context.Context) error {
						<-ctx.Done()
						return ctx.Err()
					})
				})
				start := time.Now()
				shutdown := asyncErr(func() error { return p[0].Shutdown(s.timeout(timeout)) })
				require.ErrorIs(s, bubble.ErrOf(s.soon(waiter)), holdfast.ErrClosed, "other waiters get no grace")
				require.ErrorIs(s, bubble.ErrOf(p[0].Lock("free").TryLock(s.Ctx)), holdfast.ErrClosed)
				require.ErrorIs(s, bubble.ErrOf(onePermit(p[0]).TryAcquire(s.Ctx)), holdfast.ErrClosed)
				require.ErrorIs(s, (<-result).Err, holdfast.ErrClosed)
				s.RequireElapsed(start, grace, 1, "the function is canceled")
				require.NoError(s, (<-shutdown).Err)
				require.Empty(s, s.holders("g"))
			})
		}
	}
}

func TestLongCommandTimeoutDoesNotLengthenTheGrace(t *testing.T) {
	play(t, func(s scene) {
		p := s.clients("app", holdfast.WithCommandTimeout(3*graceTime))
		charge := s.running(func() error { return graceful["Idempotent"](s.Ctx, p, awaitCancel) })
		start := time.Now()
		shutdown := asyncErr(func() error { return p[0].Shutdown(s.Ctx) })
		require.ErrorIs(s, (<-charge).Err, holdfast.ErrClosed)
		s.RequireElapsed(start, graceTime, 1, "the function is canceled")
		require.NoError(s, (<-shutdown).Err)
	})
}

func TestCloseEndsTheGrace(t *testing.T) {
	playEach(t, 1, graceful, func(s scene, run runner) {
		p := s.clients("app")
		result := s.blocked(func() (*holdfast.Hold, error) {
			return nil, run(s.Ctx, p, func(ctx context.Context) error { return s.ended(ctx) })
		})
		shutdown := s.blocked(func() (*holdfast.Hold, error) { return nil, p[0].Shutdown(s.Ctx) })
		require.NoError(s, p[0].Close())
		require.ErrorIs(s, bubble.ErrOf(s.soon(result)), holdfast.ErrClosed)
		require.ErrorIs(s, bubble.ErrOf(s.soon(shutdown)), holdfast.ErrUncertain)
	})
}
