package holdfasthttp_test

import (
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/holdfasthttp"
	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/internal/testkit/reused"
)

func TestRateLimitKeepsReusedName(t *testing.T) {
	t.Parallel()
	limit := reused.Pass("search", func(name string) holdfasthttp.Middleware {
		limit, err := holdfasthttp.RateLimit(clienttest.Connect(t), holdfasthttp.RateLimitConfig{
			Name: name, Limit: 1, Per: time.Hour, Timeout: redistest.Hang, Key: func(*http.Request) string { return "k" },
		})
		require.NoError(t, err)
		return limit
	})
	w := httptest.NewRecorder()
	limit(http.NotFoundHandler()).ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/", nil))
	require.Contains(t, w.Header().Get("RateLimit-Policy"), "search")
}
