package holdfasthttp_test

import (
	"context"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/holdfasthttp"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/rquota"
)

// The tests of this file combine Idempotency with other middleware.

func TestRequestWithoutACallerDoesNotRun(t *testing.T) {
	t.Parallel()
	var log redistest.Diary
	once, err := holdfasthttp.Idempotency(connect(t, redistest.For(t).URL()), holdfasthttp.IdempotencyConfig{
		Caller: func(*http.Request) string { return "" }, Log: slog.New(slog.NewTextHandler(&log, nil)),
	})
	require.NoError(t, err)
	send := serve(t, once(counting()))
	require.Equal(t, http.StatusInternalServerError, send("POST /", "", key).status)
	require.Contains(t, log.String(), "Caller returned an empty string")
	require.Equal(t, "1  <nil>", send("POST /", "").body, "a request without a key needs no caller")
}

func TestCookiesAreOnlyInTheFirstResponse(t *testing.T) {
	t.Parallel()
	srv := redistest.Start(t)
	once, _ := logged(t, connect(t, srv.URL()))
	h := once(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		http.SetCookie(w, &http.Cookie{Name: "session", Value: "s3cret"})
		w.Header()["set-cookie"] = []string{"lower=s3cret"}
		w.WriteHeader(http.StatusCreated)
		w.Header().Set(http.TrailerPrefix+"Set-Cookie", "late=s3cret")
	}))
	require.Len(t, post(t.Context(), h).Header(), 3)
	require.Equal(t, http.Header{"Idempotent-Replayed": {"true"}}, post(t.Context(), h).Header())
	rdb := srv.Client(t)
	stored := rdb.Keys(t.Context(), "*:result").Val()
	require.Len(t, stored, 1)
	require.NotContains(t, rdb.Get(t.Context(), stored[0]).Val(), "s3cret")
}

func TestRefusalOfAnInnerRateLimitIsNotStored(t *testing.T) {
	t.Parallel()
	c := connect(t, redistest.For(t).URL())
	once, _ := logged(t, c)
	plan := []rquota.Limit{rquota.Rate("calls", 1, time.Hour)}
	cfg := holdfasthttp.RateLimitConfig{Name: "api", Key: user, Timeout: redistest.Hang, Limits: func(*http.Request) []rquota.Limit { return plan }}
	limit, err := holdfasthttp.RateLimit(c, cfg)
	require.NoError(t, err)
	lax, err := holdfasthttp.RateLimit(c, holdfasthttp.RateLimitConfig{Name: "lax", Key: user, Timeout: redistest.Hang, Limit: 100, Per: time.Hour})
	require.NoError(t, err)
	send := serve(t, once(http.StripPrefix("/v1", once(lax(limit(counting()))))))
	require.Equal(t, http.StatusCreated, send("POST /v1/", "").status)
	require.Equal(t, http.StatusTooManyRequests, send("POST /v1/", "", key).status)

	// This handler has had its effect before another request of its own is refused.
	calls := 0
	charging := once(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		calls++
		limit(counting()).ServeHTTP(w, httptest.NewRequestWithContext(r.Context(), http.MethodPost, "/receipt", nil))
	}))
	for range 2 {
		require.Equal(t, http.StatusTooManyRequests, post(context.Background(), charging).Code)
	}
	require.Equal(t, 1, calls)

	// The first item of this batch has had its effect.
	plan = []rquota.Limit{rquota.Rate("items", 1, time.Hour)}
	batch := serve(t, once(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		calls++
		limit(counting()).ServeHTTP(httptest.NewRecorder(), r)
		limit(counting()).ServeHTTP(w, r)
	})))
	for range 2 {
		require.Equal(t, http.StatusTooManyRequests, batch("POST /batch", "", key).status)
	}
	require.Equal(t, 2, calls)

	plan = []rquota.Limit{rquota.Rate("calls", 10, time.Hour)}
	for range 2 {
		require.Equal(t, "2  <nil>", send("POST /v1/", "", key).body)
	}
}
