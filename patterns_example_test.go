package holdfast_test

import (
	"context"
	"crypto/rand"
	"fmt"
	"sync"
	"time"

	"github.com/holdfast-go/holdfast"
)

// Ten callers need a token, and only one of them fetches it.
func ExampleEnsure() {
	client := exampleClient()
	defer client.Close()

	var store sync.Map // in a real service: Redis, a database or a file
	load := func(context.Context) (string, bool, error) {
		token, ok := store.Load("token")
		return fmt.Sprint(token), ok, nil
	}
	refresh := func(context.Context) (string, error) {
		fmt.Println("refreshing")
		store.Store("token", "t-1")
		return "t-1", nil
	}
	var wg sync.WaitGroup
	for range 10 {
		wg.Go(func() {
			if token, err := holdfast.Ensure(context.Background(), client, "example:token", load, refresh); token != "t-1" {
				fmt.Println(token, err)
			}
		})
	}
	wg.Wait()
	// Output: refreshing
}

// A message is delivered twice and handled once.
func ExampleResult() {
	client := exampleClient()
	defer client.Close()

	messageID := rand.Text()
	for range 2 {
		result, err := client.Idempotent(context.Background(), "example:message:"+messageID, time.Hour, func(context.Context) ([]byte, error) {
			fmt.Println("charging")
			return []byte("receipt 17"), nil
		})
		fmt.Println(string(result.Value), result.Replayed, err)
	}
	// Output:
	// charging
	// receipt 17 false <nil>
	// receipt 17 true <nil>
}

// The job is due at every full 10 ms. Module schedule has cron expressions.
func ExampleJob() {
	client := exampleClient()
	defer client.Close()

	const interval = 10 * time.Millisecond
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	err := client.RunJob(ctx, "example:job", holdfast.Job{
		Next: func(after time.Time) time.Time { return after.Truncate(interval).Add(interval) },
		Func: func(context.Context, time.Time) error {
			fmt.Println("running")
			stop()
			return nil
		},
	})
	fmt.Println(err)
	// Output:
	// running
	// holdfast: run "example:job": context canceled
}

func ExampleNamedLocks() {
	client := exampleClient()
	defer client.Close()
	ctx := context.Background()

	var locks interface { // an interface that the application already has
		Lock(ctx context.Context, name string) error
		TryLock(ctx context.Context, name string) (bool, error)
		Unlock(ctx context.Context, name string) error
	} = client.ByName()
	fmt.Println(locks.Lock(ctx, "example:certificate"))
	fmt.Println(locks.TryLock(ctx, "example:certificate"))
	fmt.Println(locks.Unlock(ctx, "example:certificate"))
	// Output:
	// <nil>
	// false <nil>
	// <nil>
}
