package holdfast_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/rquota"
)

// A readiness probe fails only if locks won't work.
func ExampleClient_Ping() {
	client := exampleClient()
	defer client.Shutdown(context.Background())

	ready := func(w http.ResponseWriter, r *http.Request) {
		err := client.Ping(r.Context())
		if err != nil && !errors.Is(err, holdfast.ErrEvicts) && !errors.Is(err, holdfast.ErrNoPubSub) {
			http.Error(w, "locks are unavailable", http.StatusServiceUnavailable)
		}
	}

	response := httptest.NewRecorder()
	ready(response, httptest.NewRequest(http.MethodGet, "/ready", nil))
	fmt.Println(response.Code)
	// Output: 200
}

func ExampleCheck() {
	client := exampleClient()
	defer client.Close()

	checks, err := client.Diagnose(context.Background())
	if err != nil {
		fmt.Println(err)
		return
	}
	for _, check := range checks {
		if check.Name == "eviction" || check.Status == holdfast.CheckFailed {
			fmt.Printf("%s: %s (%s)\n", check.Name, check.Status, check.Detail)
		}
	}
	// Output: eviction: ok (maxmemory-policy is noeviction)
}

func ExampleQuotaUsage() {
	client := exampleClient()
	defer client.Close()
	ctx, name := context.Background(), "example:llm:"+client.ID()
	api := client.Quota(name, rquota.Rate("requests", 60, 24*time.Hour), rquota.Rate("tokens", 40_000, 24*time.Hour))
	_, _ = api.Acquire(ctx, rquota.Cost("tokens", 1200))

	info, _ := client.Inspect(ctx, name)
	for _, u := range info.Usage {
		fmt.Println(u.Limit, u.Used, u.Resets.Sub(u.At))
	}
	// Output:
	// requests 1 24m0s
	// tokens 1200 43m12s
}

// exampleClient opens a client whose commands don't time out on a slow machine.
func exampleClient(opts ...holdfast.Option) *holdfast.Client {
	client, err := holdfast.Open(server.URL(), append(opts, holdfast.WithCommandTimeout(time.Minute))...)
	if err != nil {
		panic(err)
	}
	return client
}

// A holder that hangs loses the lock.
func ExampleAtMost() {
	client := exampleClient()
	defer client.Close()

	err := client.Lock("example:import").Do(context.Background(), func(ctx context.Context) error {
		<-ctx.Done() // such as a download that never ends
		return ctx.Err()
	}, holdfast.AtMost(10*time.Millisecond))
	fmt.Println(errors.Is(err, holdfast.ErrHeldTooLong), errors.Is(err, holdfast.ErrLost))
	// Output: true true
}

// Who waits for whom. This shows the types SlowWait and LongHold too.
func ExampleWaits() {
	prefix := holdfast.WithPrefix("example:waits:")
	worker, api := exampleClient(prefix, holdfast.WithLabel("worker")), exampleClient(prefix, holdfast.WithLabel("api"))
	defer worker.Close()
	defer api.Close()
	ctx := context.Background()
	hold, err := worker.Lock("order").Lock(ctx)
	if err != nil {
		panic(err)
	}
	defer hold.Unlock(ctx)
	go api.Lock("order").Do(ctx, func(context.Context) error { return nil }) //nolint:errcheck // only its wait matters

	for range time.Tick(100 * time.Millisecond) {
		all, err := api.Waits(ctx)
		if err != nil {
			panic(err)
		}
		if len(all.Waits) > 0 && len(all.Waits[0].BlockedBy) > 0 {
			w := all.Waits[0]
			fmt.Println(w.Label(), "waits for", w.Name, "held by", w.BlockedBy[0].Label())
			return
		}
	}
	// Output: api waits for order held by worker
}

// Two calls take two locks in opposite order. One fails, and the other finishes.
func ExampleDeadlock() {
	found := make(chan holdfast.Deadlock, 1)
	client := exampleClient(holdfast.WithPrefix("example:deadlock:"), holdfast.WithDeadlockBreaking(),
		holdfast.WithObserver(func(e holdfast.Event) {
			if e, ok := e.(holdfast.DeadlockFound); ok {
				found <- e.Deadlock
			}
		}))
	defer client.Close()
	ctx := context.Background()
	a, errA := client.Lock("a").Lock(ctx)
	b, errB := client.Lock("b").Lock(ctx)
	if err := errors.Join(errA, errB); err != nil {
		panic(err)
	}

	results := make(chan error)
	for other, hold := range map[string]*holdfast.Hold{"b": a, "a": b} {
		go func() {
			defer hold.Unlock(ctx)
			results <- client.Lock(other).Do(hold.Context(), func(context.Context) error { return nil })
		}()
	}
	fmt.Println(errors.Is(<-results, holdfast.ErrDeadlock), <-results, len((<-found).Steps))
	// Output: true <nil> 2
}

// The context of a hold can carry a value, such as a span.
func ExampleInstrumentation() {
	type key struct{}
	client := exampleClient(holdfast.WithInstrumentation(holdfast.Instrumentation{
		Hold: func(s holdfast.Subject) (context.Context, func(holdfast.Event)) {
			return context.WithValue(s.Context, key{}, "inside "+s.Name), func(holdfast.Event) { fmt.Println("ended") }
		},
	}))
	defer client.Close()

	fmt.Println(client.Lock("example:traced").Do(context.Background(), func(ctx context.Context) error {
		fmt.Println(ctx.Value(key{}))
		return nil
	}))
	// Output:
	// inside example:traced
	// ended
	// <nil>
}

func ExampleLocation() {
	client, err := holdfast.Open("redis://app:secret@127.0.0.1:1/2", holdfast.WithPrefix("shop:"))
	if err != nil {
		panic(err)
	}
	defer client.Close()

	at := client.Location()
	fmt.Printf("%s; prefix %s\n", at.Server, at.Prefix)
	// Output: 127.0.0.1:1, database 2; prefix shop:
}
