package holdfasthttp_test

import (
	"fmt"
	"log/slog"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/holdfasthttp"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/rquota"
)

var ok = http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})

func TestRateLimitPerKey(t *testing.T) {
	t.Parallel()
	srv := redistest.Start(t)
	limit, err := holdfasthttp.RateLimit(connect(t, srv.URL()), holdfasthttp.RateLimitConfig{Name: "default", Limit: 2, Per: time.Hour, Key: user, Timeout: redistest.Hang})
	require.NoError(t, err)
	send := serve(t, limit(ok))

	first := send("GET /", "", "User: secret}{")
	require.Equal(t, http.StatusOK, first.status)
	require.Equal(t, `"default";q=2;w=3600`, first.header.Get("RateLimit-Policy"))
	require.Equal(t, `"default";a=1;w=3600`, first.header.Get("RateLimit"))
	require.Equal(t, http.StatusOK, send("GET /", "", "User: secret}{").status)
	refused := send("GET /", "", "User: secret}{")
	require.Equal(t, http.StatusTooManyRequests, refused.status)
	require.Equal(t, `"default";a=0;w=`+refused.header.Get("Retry-After"), refused.header.Get("RateLimit"))
	require.Equal(t, "application/problem+json", refused.header.Get("Content-Type"))
	require.Equal(t, http.StatusOK, send("GET /", "", "User: bob").status)

	rdb := srv.Client(t)
	keys := rdb.Keys(t.Context(), "*").Val()
	require.NotEmpty(t, keys)
	for _, key := range keys {
		require.NotContains(t, key, "secret")
		require.NotEqual(t, time.Duration(-1), rdb.PTTL(t.Context(), key).Val(), "%s never expires", key)
	}
}

func TestRateLimitWithoutRedis(t *testing.T) {
	t.Parallel()
	for failClosed, want := range map[bool]int{false: http.StatusOK, true: http.StatusServiceUnavailable} {
		var log redistest.Diary
		limit, err := holdfasthttp.RateLimit(connect(t, fmt.Sprint("redis://127.0.0.1:", redistest.ReservePort(t))), holdfasthttp.RateLimitConfig{
			Name:  "api",
			Limit: 1, Per: time.Hour, Key: user, Timeout: 10 * time.Millisecond, FailClosed: failClosed, Log: slog.New(slog.NewTextHandler(&log, nil)),
		})
		require.NoError(t, err)
		got := serve(t, limit(ok))("GET /", "")
		require.Equal(t, want, got.status)
		require.Empty(t, got.header.Get("RateLimit"))
		require.NotContains(t, got.body, "127.0.0.1")
		require.Contains(t, log.String(), "could not be checked")
	}
}

func TestProcessLimitsByItselfWhileARealRedisFails(t *testing.T) {
	t.Parallel()
	for fault, c := range map[string]struct {
		timeout time.Duration
		inject  func(*testing.T, *redistest.Server)
	}{
		"down": {time.Millisecond, func(_ *testing.T, srv *redistest.Server) { srv.Kill() }},
		"stalled": {time.Millisecond, func(t *testing.T, srv *redistest.Server) {
			srv.Pause()
			t.Cleanup(srv.Resume)
		}},
		"full": {redistest.Hang, func(t *testing.T, srv *redistest.Server) {
			require.NoError(t, srv.Client(t).ConfigSet(t.Context(), "maxmemory", "1").Err())
		}},
	} {
		t.Run(fault, func(t *testing.T) {
			t.Parallel()
			srv := redistest.Start(t)
			client := connect(t, srv.URL())
			c.inject(t, srv)
			for _, cfg := range []holdfasthttp.RateLimitConfig{
				{Name: "limiter", Limit: 5, Per: time.Hour},
				{Name: "quota", Limits: func(*http.Request) []rquota.Limit { return []rquota.Limit{rquota.Day("day", 5, time.UTC)} }},
			} {
				cfg.Key, cfg.Timeout, cfg.Log = user, c.timeout, slog.New(slog.DiscardHandler)
				limit, err := holdfasthttp.RateLimit(client, cfg)
				require.NoError(t, err)
				send := serve(t, limit(ok))
				statuses := make(map[int]int)
				for range 200 {
					statuses[send("GET /", "").status]++
				}
				require.Equal(t, map[int]int{http.StatusOK: 10, http.StatusTooManyRequests: 190}, statuses, cfg.Name)
			}
		})
	}
}

func TestInvalidRateLimit(t *testing.T) {
	t.Parallel()
	c := connect(t, redistest.For(t).URL())
	for _, cfg := range []holdfasthttp.RateLimitConfig{
		{Name: "api", Limit: 1, Per: time.Second},
		{Name: "api", Per: time.Second, Key: user},
		{Name: "api", Limit: 1, Per: time.Second, Key: user, Limits: func(*http.Request) []rquota.Limit { return nil }},
		{Name: "api", Limit: 1, Per: 60, Key: user},
		{Name: "api", Limit: 1, Per: time.Second, Key: user, Timeout: -1},
		{Limit: 1, Per: time.Second, Key: user},
		{Limit: 1, Per: time.Second, Key: user, Name: "a\r\nb"},
		{Limit: 1, Per: time.Second, Key: user, Name: strings.Repeat("a", 65)},
	} {
		_, err := holdfasthttp.RateLimit(c, cfg)
		require.ErrorIs(t, err, holdfast.ErrInvalid)
	}
}
