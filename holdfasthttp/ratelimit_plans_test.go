package holdfasthttp_test

import (
	"cmp"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/holdfasthttp"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/rquota"
)

// decade is a window that doesn't end during a test.
const decade = 3650 * 24 * time.Hour

// planned returns a function that serves a request of one user with the given limits.
func planned(t *testing.T, c *holdfast.Client, cfg holdfasthttp.RateLimitConfig) func(...rquota.Limit) *httptest.ResponseRecorder {
	var plan []rquota.Limit
	cfg.Name = cmp.Or(cfg.Name, "default")
	cfg.Key, cfg.Limits = func(*http.Request) string { return "secret" }, func(*http.Request) []rquota.Limit { return plan }
	limit, err := holdfasthttp.RateLimit(c, cfg)
	require.NoError(t, err)
	return func(limits ...rquota.Limit) *httptest.ResponseRecorder {
		w := httptest.NewRecorder()
		plan = limits
		limit(ok).ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/", nil))
		return w
	}
}

func TestEachLimitIsAnnounced(t *testing.T) {
	t.Parallel()
	c := connect(t, redistest.For(t).URL())
	send := planned(t, c, holdfasthttp.RateLimitConfig{Timeout: redistest.Hang})
	plan := []rquota.Limit{rquota.Rate("slow", 10, 10*time.Hour).Burst(2), rquota.Rate("fast", 10, 100*time.Millisecond).Burst(50), rquota.Window("all", 1000, decade)}

	first := send(plan...)
	require.Equal(t, http.StatusOK, first.Code)
	require.Equal(t, `"slow";q=10;w=36000, "fast";q=100;w=1, "all";q=1000;w=315360000`, first.Header().Get("RateLimit-Policy"))
	require.Regexp(t, `^"slow";a=1;w=3600, "fast";a=139;w=1, "all";a=999;w=\d+$`, first.Header().Get("RateLimit"))

	var names []string
	for info, err := range c.Locks(t.Context(), "*") {
		require.NoError(t, err)
		require.Positive(t, info.TTL)
		names = append(names, info.Name)
	}
	require.Regexp(t, `^ratelimit:default:quota:[0-9a-f]{32}$`, strings.Join(names, " "))
}

func TestNewPlanAppliesAtOnceAndKeepsTheCount(t *testing.T) {
	t.Parallel()
	send := planned(t, connect(t, redistest.For(t).URL()), holdfasthttp.RateLimitConfig{Timeout: redistest.Hang})
	for i, step := range []struct {
		limit  int64
		status int
	}{{1, 200}, {1, 429}, {3, 200}, {1, 429}, {3, 200}, {3, 429}, {4, 200}} {
		require.Equal(t, step.status, send(rquota.Window("all", step.limit, decade)).Code, "request %d", i)
	}
}

func TestInvalidLimitsAreRefusedAndLogged(t *testing.T) {
	t.Parallel()
	c := connect(t, redistest.For(t).URL())
	for cause, limits := range map[string][]rquota.Limit{
		"has 0 limits": nil,
		"its period":   {rquota.Rate("second", 1, 1)},
		"its name":     {rquota.Rate("a\r\nb", 1, time.Second)},
		"used twice":   {rquota.Rate("a", 1, time.Second), rquota.Window("a", 1, time.Hour)},
	} {
		var log redistest.Diary
		got := planned(t, c, holdfasthttp.RateLimitConfig{Timeout: redistest.Hang, Log: slog.New(slog.NewTextHandler(&log, nil))})(limits...)
		require.Equal(t, http.StatusInternalServerError, got.Code, cause)
		require.NotContains(t, got.Body.String(), cause)
		require.Contains(t, log.String(), cause)
		require.NotContains(t, log.String(), "secret")
	}
}

func TestLimitsWithoutRedis(t *testing.T) {
	t.Parallel()
	srv := redistest.Start(t)
	c := connect(t, srv.URL())
	srv.Pause()
	defer srv.Resume()
	for failClosed, want := range map[bool]int{false: http.StatusOK, true: http.StatusServiceUnavailable} {
		var log redistest.Diary
		send := planned(t, c, holdfasthttp.RateLimitConfig{Timeout: 10 * time.Millisecond, FailClosed: failClosed, Log: slog.New(slog.NewTextHandler(&log, nil))})
		got := send(rquota.Rate("hour", 1, time.Hour))
		require.Equal(t, want, got.Code)
		require.Empty(t, got.Header().Get("RateLimit"))
		require.Contains(t, log.String(), "could not be checked")
	}
}

func TestUsageOfAKeyIsFoundByItsQuotaName(t *testing.T) {
	t.Parallel()
	c, cfg := connect(t, redistest.For(t).URL()), holdfasthttp.RateLimitConfig{Name: "api", Timeout: redistest.Hang}
	plan := rquota.Window("all", 2, decade)
	planned(t, c, cfg)(plan)
	d, err := c.Quota(cfg.QuotaName("secret"), plan).Usage(t.Context())
	require.NoError(t, err)
	require.EqualValues(t, 1, d.Limits[0].Used)
}
