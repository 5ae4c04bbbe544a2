package holdfasthttp_test

import (
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/holdfasthttp"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/rquota"
)

func TestRepeatedKeyIsThatKey(t *testing.T) {
	t.Parallel()
	once, err := holdfasthttp.Idempotency(connect(t, redistest.Start(t).URL()), holdfasthttp.IdempotencyConfig{Caller: func(*http.Request) string { return "a" }})
	require.NoError(t, err)
	handler := once(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusCreated) }))
	send := func(lines ...string) (status int, isReplayed bool) {
		r, w := httptest.NewRequest(http.MethodPost, "/", nil), httptest.NewRecorder()
		r.Header["Idempotency-Key"] = lines
		handler.ServeHTTP(w, r)
		return w.Code, w.Header().Get("Idempotent-Replayed") != ""
	}
	for _, c := range []struct {
		lines      []string
		status     int
		isReplayed bool
	}{
		{[]string{"K"}, http.StatusCreated, false},
		{[]string{"K, K"}, http.StatusCreated, true},
		{[]string{"K, K, K"}, http.StatusCreated, true},
		{[]string{"K", "K"}, http.StatusCreated, true},
		{[]string{`"K", "K"`, "K"}, http.StatusCreated, true},
		{[]string{"K, L"}, http.StatusCreated, false},
		{[]string{"K, L, K, L"}, http.StatusCreated, true},
		{[]string{"K, L, K"}, http.StatusCreated, false},
		{[]string{`"K, K"`}, http.StatusCreated, false},
		{[]string{"K", "L"}, http.StatusBadRequest, false},
		{[]string{", "}, http.StatusBadRequest, false},
	} {
		status, isReplayed := send(c.lines...)
		require.Equal(t, c.status, status, "%q", c.lines)
		require.Equal(t, c.isReplayed, isReplayed, "%q", c.lines)
	}
}

func TestConnectionsOfOneAddressShareTheirLimit(t *testing.T) {
	t.Parallel()
	client, limit := connect(t, redistest.Start(t).URL()), rquota.Rate("r", 1, time.Hour)
	key := func(r *http.Request) string { return r.URL.Path + " " + r.RemoteAddr }
	byQuota := holdfasthttp.RateLimitConfig{Name: "quota", Key: key, Timeout: redistest.Hang, Limits: func(*http.Request) []rquota.Limit { return []rquota.Limit{limit} }}
	byWindow := holdfasthttp.RateLimitConfig{Name: "window", Key: key, Timeout: redistest.Hang, Limit: 1, Per: time.Hour}
	for _, cfg := range []holdfasthttp.RateLimitConfig{byQuota, byWindow} {
		limited, err := holdfasthttp.RateLimit(client, cfg)
		require.NoError(t, err)
		for _, c := range []struct {
			remote, path string
			want         int
		}{
			{"192.0.2.7:1000", "/", http.StatusOK},
			{"192.0.2.7:1001", "/", http.StatusTooManyRequests},
			{"[::ffff:192.0.2.7]:1002", "/", http.StatusTooManyRequests},
			{"192.0.2.7", "/", http.StatusTooManyRequests},
			{"192.0.2.7:1003", "/192.0.2.7:1", http.StatusOK},
			{"192.0.2.7:1004", "/192.0.2.7:2", http.StatusOK},
			{"192.0.2.8:1000", "/", http.StatusOK},
			{"[2001:db8:0:1::1]:1000", "/", http.StatusOK},
			{"[2001:db8:0:1::2%eth0]:1001", "/", http.StatusTooManyRequests},
			{"[2001:db8:0:2::1]:1000", "/", http.StatusOK},
			{"2001:db8:0:1::3", "/", http.StatusTooManyRequests},
			{"[2001:db8:0:1::4]", "/", http.StatusTooManyRequests},
			{"::ffff:192.0.2.7", "/", http.StatusTooManyRequests},
			{"[64:ff9b::198.51.100.1]:1000", "/", http.StatusOK},
			{"[64:ff9b::198.51.100.2]:1000", "/", http.StatusOK},
			{"64:ff9b::c633:6402", "/", http.StatusTooManyRequests},
			{"198.51.100.1:1000", "/", http.StatusTooManyRequests},
			{"@", "/", http.StatusOK},
			{"", "/", http.StatusOK},
		} {
			r, w := httptest.NewRequest(http.MethodGet, c.path, nil), httptest.NewRecorder()
			r.RemoteAddr = c.remote
			limited(ok).ServeHTTP(w, r)
			require.Equal(t, c.want, w.Code, "%s: %s", cfg.Name, c.remote)
		}
	}
	for _, name := range []string{"/ 192.0.2.7", "/ 2001:db8:0:1::/64"} {
		decision, err := client.Quota(byQuota.QuotaName(name), limit).Allow(t.Context())
		require.NoError(t, err)
		require.False(t, decision.Allowed, name)
	}
}
