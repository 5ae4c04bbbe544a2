package holdfasthttp_test

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"time"

	"github.com/holdfast-go/holdfast/holdfasthttp"
	"github.com/holdfast-go/holdfast/rquota"
)

func ExampleRateLimitConfig() {
	client := open(server.URL())
	defer client.Close()

	limit, _ := holdfasthttp.RateLimit(client, holdfasthttp.RateLimitConfig{
		Name:  "search", // each middleware needs its own name
		Limit: 1, Per: time.Hour, Timeout: time.Minute,
		Key: func(r *http.Request) string { return r.Header.Get("Authorization") },
	})
	handler := limit(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))

	for range 2 {
		w := httptest.NewRecorder()
		handler.ServeHTTP(w, httptest.NewRequestWithContext(context.Background(), http.MethodGet, "/", nil))
		fmt.Println(w.Code, w.Header().Get("RateLimit-Policy"))
	}
	// Output:
	// 200 "search";q=1;w=3600
	// 429 "search";q=1;w=3600
}

func ExampleRateLimitConfig_plans() {
	client := open(server.URL())
	defer client.Close()

	plans := map[string][]rquota.Limit{
		"free": {rquota.Rate("hour", 1, time.Hour)},
		"paid": {rquota.Rate("hour", 6000, time.Hour), rquota.Window("day", 100_000, 24*time.Hour)},
	}
	plan := "free" // stands for the plan of the authenticated account
	limit, _ := holdfasthttp.RateLimit(client, holdfasthttp.RateLimitConfig{
		Name:    "orders", // each middleware needs its own name
		Key:     func(r *http.Request) string { return r.Header.Get("Authorization") },
		Limits:  func(*http.Request) []rquota.Limit { return plans[plan] },
		Timeout: time.Minute,
	})
	handler := limit(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))

	for _, plan = range []string{"free", "free", "paid"} {
		w := httptest.NewRecorder()
		handler.ServeHTTP(w, httptest.NewRequestWithContext(context.Background(), http.MethodGet, "/", nil))
		fmt.Println(w.Code, w.Header().Get("RateLimit-Policy"))
	}
	// Output:
	// 200 "hour";q=1;w=3600
	// 429 "hour";q=1;w=3600
	// 200 "hour";q=6000;w=3600, "day";q=100000;w=86400
}

func ExampleIdempotencyConfig() {
	client := open(server.URL())
	defer client.Close()

	once, _ := holdfasthttp.Idempotency(client, holdfasthttp.IdempotencyConfig{
		Caller: func(r *http.Request) string { return r.Header.Get("Authorization") },
		// This is safe if the handler sends 503 only when it has changed nothing.
		Retryable: func(status int) bool { return status == http.StatusServiceUnavailable },
	})
	orders := 0
	handler := once(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		orders++
		fmt.Fprint(w, "order ", orders)
	}))

	for range 2 {
		r, w := httptest.NewRequestWithContext(context.Background(), http.MethodPost, "/orders", nil), httptest.NewRecorder()
		r.Header.Set("Idempotency-Key", `"8e03978e"`)
		handler.ServeHTTP(w, r)
		fmt.Printf("%s %q\n", w.Body, w.Header().Get("Idempotent-Replayed"))
	}
	// Output:
	// order 1 ""
	// order 1 "true"
}
