package primitives

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/holdfasthttp"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/rquota"
)

func TestAnnouncedTimesEndAtTheNextToken(t *testing.T) {
	play(t, func(s scene) {
		plan := []rquota.Limit{rquota.Rate("slow", 10, 10*time.Hour).Burst(2), rquota.Window("day", 1000, 24*time.Hour)}
		limit, err := holdfasthttp.RateLimit(s.Connect(), holdfasthttp.RateLimitConfig{
			Name:   "default",
			Key:    func(*http.Request) string { return watchedName },
			Limits: func(*http.Request) []rquota.Limit { return plan },
		})
		require.NoError(s, err)
		for i, step := range []struct {
			after                 time.Duration
			status                int
			announced, retryAfter string
		}{
			{0, http.StatusOK, `"slow";a=1;w=3600, "day";a=999;w=86400`, ""}, // a bubble starts at midnight
			{10 * time.Second, http.StatusOK, `"slow";a=0;w=3600, "day";a=998;w=86390`, ""},
			{10 * time.Second, http.StatusTooManyRequests, `"slow";a=0;w=3580, "day";a=998;w=86380`, "3580"},
			{0, http.StatusTooManyRequests, `"slow";a=0;w=3580, "day";a=998;w=86380`, "3580"}, // from memory
		} {
			time.Sleep(step.after)
			w := httptest.NewRecorder()
			limit(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})).ServeHTTP(w, httptest.NewRequestWithContext(s.Ctx, http.MethodGet, "/", nil))
			require.Equal(s, step.status, w.Code, i)
			require.Equal(s, step.announced, w.Header().Get("RateLimit"), i)
			require.Equal(s, step.retryAfter, w.Header().Get("Retry-After"), i)
		}
	})
}

func TestClientThatObeysTheFieldGetsTheRateOfASmallBucket(t *testing.T) {
	play(t, func(s scene) {
		limit, err := holdfasthttp.RateLimit(s.Client(s.Dial(0, bubble.Instant)), holdfasthttp.RateLimitConfig{
			Name: "default",
			Key:  func(*http.Request) string { return watchedName },
			Limits: func(*http.Request) []rquota.Limit {
				return []rquota.Limit{rquota.Rate("rate", 100, time.Second).Burst(1), rquota.Month("month", 1000, time.UTC)}
			},
		})
		require.NoError(s, err)
		served := 0
		for start := time.Now(); time.Since(start) < time.Second; served++ {
			w := httptest.NewRecorder()
			limit(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})).ServeHTTP(w, httptest.NewRequestWithContext(s.Ctx, http.MethodGet, "/", nil))
			require.Equal(s, http.StatusOK, w.Code)
			require.Equal(s, `"rate";q=100;w=1, "month";q=1000;w=2678400`, w.Header().Get("RateLimit-Policy"), "January has 31 days")
			var available, window time.Duration
			_, err := fmt.Sscanf(w.Header().Get("RateLimit"), `"rate";a=%d;w=%d`, &available, &window)
			require.NoError(s, err)
			time.Sleep(window * time.Second / max(available, 1))
		}
		require.GreaterOrEqual(s, served, 99)
	})
}

func TestLimitsHoldInAFloodWithFewCommands(t *testing.T) {
	play(t, func(s scene) {
		const callers, allowed, inFlight = 400, 10, 100
		var sent redistest.CommandCounter
		rdb := s.Dial(0, bubble.RoundTrip)
		rdb.AddHook(&sent)
		limit, err := holdfasthttp.RateLimit(s.Client(rdb), holdfasthttp.RateLimitConfig{
			Name:   "default",
			Key:    func(*http.Request) string { return watchedName },
			Limits: func(*http.Request) []rquota.Limit { return []rquota.Limit{rquota.Rate("day", allowed, 24*time.Hour)} },
		})
		require.NoError(s, err)
		var served atomic.Int64
		handler := limit(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
			served.Add(1)
			// Without work, the caller's next request would race with the first refusal, in the same instant of fake time.
			time.Sleep(10 * bubble.RoundTrip)
		}))
		var flood sync.WaitGroup
		for range callers {
			flood.Go(func() {
				for range 5 {
					handler.ServeHTTP(httptest.NewRecorder(), (&http.Request{}).WithContext(s.Ctx))
				}
			})
		}
		flood.Wait()
		require.EqualValues(s, allowed, served.Load())
		require.LessOrEqual(s, sent.Total(), int64(inFlight+allowed), "only a grant makes room for another command")
	})
}
