package primitives

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/holdfasthttp"
	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

func startCache(t *testing.T) *redistest.Server {
	return redistest.Start(t, "--maxmemory", "8mb", "--maxmemory-policy", "volatile-lru")
}

// evict makes the server evict the keys of a cache, and then gives it room again.
func evict(t *testing.T, rdb *redis.Client) {
	t.Helper()
	for i := range 200 {
		require.NoError(t, rdb.Set(t.Context(), fmt.Sprint("cache:", i), make([]byte, 64<<10), time.Hour).Err())
	}
	require.NotContains(t, rdb.Info(t.Context(), "stats").Val(), "evicted_keys:0")
	require.NoError(t, rdb.ConfigSet(t.Context(), "maxmemory", "1gb").Err())
}

func charge(ctx context.Context, c *holdfast.Client, name string) (holdfast.Result, error) {
	return c.Idempotent(ctx, name, time.Hour, func(context.Context) ([]byte, error) { return []byte("charged"), nil })
}

func TestNoWorkIsStartedWhileTheServerEvicts(t *testing.T) {
	t.Parallel()
	srv, ctx, log, orders := startCache(t), t.Context(), new(redistest.Diary), 0
	rdb := srv.Client(t)
	c := clienttest.New(t, rdb, holdfast.WithLogger(slog.New(slog.NewTextHandler(log, nil))))
	chargeNext := func() error {
		orders++
		_, err := charge(ctx, c, fmt.Sprint("order:", orders))
		return err
	}
	require.NoError(t, chargeNext(), "a server with room works")

	evict(t, rdb)
	redistest.Eventually(t, func() bool { return chargeNext() != nil }, "the client notices")
	require.ErrorIs(t, chargeNext(), holdfast.ErrEvicts)
	require.Empty(t, c.Holds())
	_, err := charge(ctx, clienttest.New(t, rdb), "order:0")
	require.ErrorIs(t, err, holdfast.ErrEvicts, "also the first call of a client")
	require.NoError(t, c.Lock("lock").Do(ctx, func(context.Context) error { return nil }), "locks work")

	_, err = charge(ctx, clienttest.New(t, rdb, holdfast.WithoutEvictionCheck()), "order:0")
	require.NoError(t, err)
	result, err := charge(ctx, c, "order:0")
	require.NoError(t, err)
	require.True(t, result.Replayed)

	require.NoError(t, rdb.ConfigSet(ctx, "maxmemory-policy", "noeviction").Err())
	redistest.Eventually(t, func() bool { return chargeNext() == nil }, "the client notices")
	require.Equal(t, 1, strings.Count(log.String(), "may evict idempotent results"), log.String())
}

func TestMiddlewareServesNoNewKeyWhileTheServerEvicts(t *testing.T) {
	t.Parallel()
	rdb, log := startCache(t).Client(t), new(redistest.Diary)
	evict(t, rdb)
	once, err := holdfasthttp.Idempotency(clienttest.New(t, rdb), holdfasthttp.IdempotencyConfig{
		Caller: func(*http.Request) string { return "alice" }, Log: slog.New(slog.NewTextHandler(log, nil)),
	})
	require.NoError(t, err)
	r, w := httptest.NewRequestWithContext(t.Context(), http.MethodPost, "/", nil), httptest.NewRecorder()
	r.Header.Set("Idempotency-Key", "k")
	once(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { t.Error("the handler has run") })).ServeHTTP(w, r)
	require.Equal(t, http.StatusInternalServerError, w.Code)
	require.Regexp(t, "level=ERROR .*noeviction", log.String())
	require.Empty(t, rdb.Keys(t.Context(), "*result*").Val(), "no marker stays")
}

func TestServerThatDoesNotTellAboutEvictionIsTrusted(t *testing.T) {
	t.Parallel()
	rdb := startCache(t).Client(t)
	evict(t, rdb)
	require.NoError(t, rdb.Do(t.Context(), "acl", "setuser", "default", "-info").Err())
	_, err := charge(t.Context(), clienttest.New(t, rdb), "order")
	require.NoError(t, err)
}
