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

// accountKey is the context key under which authentication stores the account.
type accountKey struct{}

// accountOf returns the account of a request. Unlike a token, an account stays the same when a client signs in again.
func accountOf(r *http.Request) string {
	account, _ := r.Context().Value(accountKey{}).(string)
	return account
}

// requestOf returns a request as authentication passes it on.
func requestOf(account, method, path string) *http.Request {
	return httptest.NewRequestWithContext(context.WithValue(context.Background(), accountKey{}, account), method, path, nil)
}

func ExampleRateLimitConfig() {
	client := open(server.URL())
	defer client.Close()

	limit, _ := holdfasthttp.RateLimit(client, holdfasthttp.RateLimitConfig{
		Name:  "search",
		Limit: 1, Per: time.Hour, Timeout: time.Minute,
		Key: accountOf,
	})
	handler := limit(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))

	for range 2 {
		w := httptest.NewRecorder()
		handler.ServeHTTP(w, requestOf("ann", http.MethodGet, "/"))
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
		Name:    "orders",
		Key:     accountOf,
		Limits:  func(*http.Request) []rquota.Limit { return plans[plan] },
		Timeout: time.Minute,
	})
	handler := limit(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))

	for _, plan = range []string{"free", "free", "paid"} {
		w := httptest.NewRecorder()
		handler.ServeHTTP(w, requestOf("ann", http.MethodGet, "/"))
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
		Caller: accountOf, // returns the account that authentication has put into the request's context
		// Only the handler sends 423. Other code, such as http.TimeoutHandler, can send 503 after the charge.
		Retryable: func(status int) bool { return status == http.StatusLocked },
	})
	charges := 0
	charge := func(context.Context) error { charges++; return nil }
	handler := once(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		hold, err := client.Lock("wallet:" + accountOf(r)).TryLock(r.Context()) // or Lock with holdfast.Wait
		if err != nil {
			http.Error(w, "try again later", http.StatusLocked) // nothing has changed yet
			return
		}
		defer hold.Unlock(r.Context())
		if hold.Context().Err() != nil {
			http.Error(w, "try again later", http.StatusLocked)
			return
		}
		ctx, cancel := context.WithTimeout(context.WithoutCancel(hold.Context()), 15*time.Second) // canceling wouldn't undo the charge
		defer cancel()
		if err := charge(ctx); err != nil {
			http.Error(w, "the outcome is unknown", http.StatusInternalServerError)
			return
		}
		fmt.Fprintln(w, "charge", charges)
	}))
	pay := func() {
		r, w := requestOf("ann", http.MethodPost, "/payments"), httptest.NewRecorder()
		r.Header.Set("Idempotency-Key", `"8e03978e"`)
		handler.ServeHTTP(w, r)
		fmt.Printf("%d replayed=%q %s", w.Code, w.Header().Get("Idempotent-Replayed"), w.Body)
	}

	busy, _ := client.Lock("wallet:ann").Lock(context.Background())
	pay()
	fmt.Println("released:", busy.Unlock(context.Background()) == nil)
	pay()
	pay()
	// Output:
	// 423 replayed="" try again later
	// released: true
	// 200 replayed="" charge 1
	// 200 replayed="true" charge 1
}
