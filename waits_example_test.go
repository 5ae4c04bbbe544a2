package holdfast_test

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/holdfast-go/holdfast"
)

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
	if _, err := worker.Lock("order").Lock(ctx); err != nil {
		panic(err)
	}
	go api.Lock("order").Lock(ctx) //nolint:errcheck // it waits until the client is closed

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
