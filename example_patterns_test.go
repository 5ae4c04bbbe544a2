package holdfast_test

import (
	"context"
	"crypto/rand"
	"errors"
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
func ExampleClient_Idempotent() {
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

// Replayed tells the call that did the work from its duplicates.
func ExampleResult() {
	client := exampleClient()
	defer client.Close()

	name := "example:signup:" + rand.Text()
	create := func(context.Context) ([]byte, error) { return []byte("account 7"), nil }
	for range 2 {
		if result, err := client.Idempotent(context.Background(), name, time.Hour, create); err == nil && !result.Replayed {
			fmt.Println("new:", string(result.Value))
		}
	}
	// Output: new: account 7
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

// Do is the short port of Java's tryLock, try and finally.
func Example_tryAndFinally() {
	client := exampleClient()
	defer client.Close()

	fmt.Println(client.Lock("example:parcel").Do(context.Background(), func(context.Context) error {
		fmt.Println("shipped")
		return nil
	}, holdfast.Wait(time.Minute), holdfast.Lease(time.Hour)))
	// Output:
	// shipped
	// <nil>
}

// Where Do doesn't fit, this port of try and finally is right in every layer too: keep the hold, defer its Unlock, and
// pass on its context.
func Example_portedMethod() {
	client := exampleClient()
	defer client.Close()

	ship := func(ctx context.Context, work func(context.Context) error) (err error) {
		hold, err := client.Lock("example:shipment").Lock(ctx)
		if err != nil {
			return err
		}
		defer func() { err = errors.Join(err, hold.Unlock(ctx)) }()
		return work(hold.Context())
	}
	ctx, pack := context.Background(), func(context.Context) error { return nil }

	fmt.Println("alone:", ship(ctx, pack))
	fmt.Println("under another lock:", client.Lock("example:customer").Do(ctx, func(ctx context.Context) error {
		return ship(ctx, pack)
	}))
	fmt.Println("under the same lock:", ship(ctx, func(ctx context.Context) error { return ship(ctx, pack) }))
	// Output:
	// alone: <nil>
	// under another lock: <nil>
	// under the same lock: <nil>
}

// A Java bean has acquire(key) and release(key). Its port returns the hold, or gives each request an owner of its own.
func ExampleWithOwner_acquireAndRelease() {
	client := exampleClient()
	defer client.Close()

	acquire := func(ctx context.Context, key string) (*holdfast.Hold, error) {
		return client.Lock("example:bean:" + key).TryLock(ctx)
	}
	release := func(ctx context.Context, key string) error { return client.Lock("example:bean:" + key).Unlock(ctx) }

	first, second := holdfast.WithOwner(context.Background()), holdfast.WithOwner(context.Background())
	_, err := acquire(first, "42")
	fmt.Println("the first request:", err)
	_, err = acquire(second, "42")
	fmt.Println("the second must wait:", errors.Is(err, holdfast.ErrNotAcquired))
	fmt.Println("released by key:", release(first, "42"))

	hold, err := acquire(context.Background(), "42") // whoever keeps the hold needs no owner
	if err != nil {
		fmt.Println(err)
		return
	}
	fmt.Println("released by its hold:", hold.Unlock(context.Background()))
	// Output:
	// the first request: <nil>
	// the second must wait: true
	// released by key: <nil>
	// released by its hold: <nil>
}

// This replaces a lease that Java code leaves to expire. Do releases the hold, and the lock stays busy for the hour.
func ExampleAtLeast_cooldown() {
	client := exampleClient()
	defer client.Close()

	ctx, cooldown := context.Background(), client.Lock("example:reminder")
	remind := func() error {
		return cooldown.Do(ctx, func(context.Context) error {
			fmt.Println("reminded")
			return nil
		}, holdfast.Wait(0), holdfast.AtLeast(time.Hour))
	}
	fmt.Println(remind())
	fmt.Println("too soon:", errors.Is(remind(), holdfast.ErrNotAcquired))
	fmt.Println(cooldown.ForceUnlock(ctx)) // ends the cooldown
	// Output:
	// reminded
	// <nil>
	// too soon: true
	// true <nil>
}

// A goroutine that replaces an @Async method needs its own owner. With context.WithoutCancel alone it would re-enter
// the locks of its caller, and run beside it. With WithOwner alone, the caller's release would cancel its call.
func ExampleWithOwner_goroutine() {
	client := exampleClient()
	defer client.Close()

	lock, balance, done := client.Lock("example:balance"), 100, make(chan error)
	err := lock.Do(context.Background(), func(ctx context.Context) error {
		own := holdfast.WithOwner(context.WithoutCancel(ctx))
		_, err := lock.TryLock(own)
		fmt.Println("the goroutine must wait:", errors.Is(err, holdfast.ErrNotAcquired))
		go func() {
			done <- lock.Do(own, func(context.Context) error { balance += 5; return nil }, holdfast.Wait(time.Minute))
		}()
		balance -= 30
		return nil
	})
	err = errors.Join(err, <-done)
	fmt.Println(err, balance)
	// Output:
	// the goroutine must wait: true
	// <nil> 75
}

// A serverless function is frozen when its handler returns, so its client can't release anything in the background.
// End the wait before the deadline, and use a short lease for what remains.
func ExampleWait_serverless() {
	client := exampleClient(holdfast.WithLease(10 * time.Second))
	defer client.Close()

	const reserve = 5 * time.Second // for the work and the release
	handler := func(ctx context.Context) error {
		deadline, ok := ctx.Deadline() // the platform sets it
		left := time.Until(deadline)   // real time: that of the platform
		if !ok || left <= reserve {
			return errors.New("the function needs a timeout of over 5 s")
		}
		return client.Lock("example:invoice").Do(ctx, func(context.Context) error {
			fmt.Println("billed")
			return nil
		}, holdfast.Wait(left-reserve))
	}
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
	defer cancel()
	fmt.Println(handler(ctx))

	// While another invocation holds the lock, the handler gives up with time to spare.
	fmt.Println(client.Lock("example:invoice").Do(ctx, func(context.Context) error {
		short, cancel := context.WithTimeout(ctx, reserve+100*time.Millisecond)
		defer cancel()
		fmt.Println("gave up:", handler(short) != nil, "deadline:", short.Err())
		return nil
	}))
	// Output:
	// billed
	// <nil>
	// gave up: true deadline: <nil>
	// <nil>
}
