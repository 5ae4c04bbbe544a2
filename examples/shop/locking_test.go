package main

import (
	"context"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/examples/internal/stage"
	"github.com/holdfast-go/holdfast/fence"
	"github.com/holdfast-go/holdfast/holdfasttest"
	"github.com/holdfast-go/holdfast/rquota"
)

func init() { redis.SetLogger(holdfast.RedisLogger(slog.New(slog.DiscardHandler))) }

func newPod(t *testing.T, server *holdfasttest.Server) *pod {
	t.Helper()
	notes, err := fence.NewValues(server.Redis())
	require.NoError(t, err)
	return &pod{&stage.Stage{DB: server.Redis()}, "pod", server.Client(), notes}
}

// send serves a request of the customer "ann". All requests have the same idempotency key.
func send(t *testing.T, p *pod, method, path string) *httptest.ResponseRecorder {
	t.Helper()
	shop, err := p.protect(p.api())
	require.NoError(t, err)
	request, reply := httptest.NewRequestWithContext(t.Context(), method, path, nil), httptest.NewRecorder()
	request.Header.Set("Customer", "ann")
	request.Header.Set("Idempotency-Key", "1")
	shop.ServeHTTP(reply, request)
	return reply
}

func TestRequestWhoseWaitEndsCanBeRetried(t *testing.T) {
	const busy = maxWait + 3*time.Second
	lock := func(lockOf func(*holdfast.Client) holdfast.Locker) func(context.Context, *holdfast.Client) error {
		return func(ctx context.Context, rival *holdfast.Client) error {
			_, err := lockOf(rival).Lock(ctx, holdfast.Lease(busy))
			return err
		}
	}
	for name, c := range map[string]struct {
		method, path, want string
		block              func(context.Context, *holdfast.Client) error
	}{
		"the catalog": {"GET", "/catalog", "catalog 1\n", lock(func(c *holdfast.Client) holdfast.Locker { return c.Lock("catalog") })},
		"the stock":   {"POST", "/orders/book", "order 1\n", lock(func(c *holdfast.Client) holdfast.Locker { return c.RWLock("stock:book").Write() })},
		"the order":   {"POST", "/notes/7", "Happy birthday\n", lock(func(c *holdfast.Client) holdfast.Locker { return c.FencedLock("order:7") })},
		"the jobs": {"POST", "/notes/7", "Happy birthday\n", func(ctx context.Context, rival *holdfast.Client) error {
			for range free.jobs {
				if _, err := rival.ExpirableSemaphore("jobs:ann").WithLimit(free.jobs).Acquire(ctx, holdfast.Lease(busy)); err != nil {
					return err
				}
			}
			return nil
		}},
		"the model": {"POST", "/notes/7", "Happy birthday\n", func(ctx context.Context, rival *holdfast.Client) error {
			return rival.Quota("model", rquota.Rate("requests", 60, time.Minute)).Pause(ctx, busy)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				server := holdfasttest.NewServer(t)
				p := newPod(t, server)
				require.NoError(t, c.block(t.Context(), server.Client()))

				start := time.Now()
				refusal := map[string]int{"GET": http.StatusServiceUnavailable, "POST": http.StatusLocked}[c.method]
				require.Equal(t, refusal, send(t, p, c.method, c.path).Code)
				require.LessOrEqual(t, time.Since(start).Round(time.Millisecond), maxWait)
				time.Sleep(busy)
				for _, pattern := range []string{"db:*", "model:calls"} {
					written, err := p.DB.Keys(t.Context(), pattern).Result()
					require.NoError(t, err)
					require.Empty(t, written)
				}
				require.Equal(t, c.want, send(t, p, c.method, c.path).Body.String())
			})
		})
	}
}

func TestFailureAfterTheModelHasAnsweredIsNotRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPod(t, holdfasttest.NewServer(t))
		const laterToken = 4e15
		require.NoError(t, p.notes.Set(t.Context(), "db:note:7", laterToken, []byte("Get well"), keepNotes))
		require.Equal(t, http.StatusInternalServerError, send(t, p, "POST", "/notes/7").Code)
		require.Equal(t, "true", send(t, p, "POST", "/notes/7").Header().Get("Idempotent-Replayed"))
	})
}

func TestRequestWithoutACustomerCanOnlyRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPod(t, holdfasttest.NewServer(t))
		shop, err := p.protect(p.api())
		require.NoError(t, err)
		status := func(method, path string) int {
			request, reply := httptest.NewRequestWithContext(t.Context(), method, path, nil), httptest.NewRecorder()
			request.Header.Set("Idempotency-Key", "1")
			shop.ServeHTTP(reply, request)
			return reply.Code
		}
		require.Equal(t, http.StatusForbidden, status("POST", "/orders/book"))
		require.Equal(t, http.StatusOK, status("GET", "/catalog"))
	})
}
