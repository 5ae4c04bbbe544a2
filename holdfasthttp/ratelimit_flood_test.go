package holdfasthttp_test

import (
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/holdfasthttp"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/rquota"
)

// The requests keep the processors busy, which delays the replies of a healthy Redis.
func TestRateLimitHoldsInAFlood(t *testing.T) {
	redistest.Long(t)
	limit, err := holdfasthttp.RateLimit(connect(t, redistest.For(t).URL()), holdfasthttp.RateLimitConfig{Limit: 10, Per: time.Hour, Key: user})
	require.NoError(t, err)
	require.EqualValues(t, 10, flood(t, limit))
}

func TestLimitsHoldInAFloodWithFewCommands(t *testing.T) {
	redistest.Long(t)
	var asked atomic.Int64
	c := connect(t, redistest.For(t).URL(), holdfast.WithInstrumentation(holdfast.Instrumentation{
		Wait: func(holdfast.Subject) func(string, error) {
			asked.Add(1)
			return func(string, error) {}
		},
	}))
	limit, err := holdfasthttp.RateLimit(c, holdfasthttp.RateLimitConfig{
		Key: user, Limits: func(*http.Request) []rquota.Limit { return []rquota.Limit{rquota.Rate("day", 10, 24*time.Hour)} },
	})
	require.NoError(t, err)
	require.EqualValues(t, 10, flood(t, limit))
	require.Less(t, asked.Load(), int64(500))
	t.Log(asked.Load(), "requests reached Redis")
}

// flood sends 20,000 requests of one key, and returns how many were served.
func flood(t *testing.T, limit holdfasthttp.Middleware) int64 {
	var served atomic.Int64
	handler := limit(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { served.Add(1) }))
	var wg sync.WaitGroup
	for range 4000 {
		wg.Go(func() {
			for range 5 {
				handler.ServeHTTP(httptest.NewRecorder(), (&http.Request{}).WithContext(t.Context()))
			}
		})
	}
	wg.Wait()
	return served.Load()
}
