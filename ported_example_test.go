package holdfast_test

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/holdfast-go/holdfast"
)

// This is the port of Java's try and finally that is right in every layer: keep the hold, defer its Unlock, and pass
// on its context.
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

// A goroutine that replaces an @Async method needs its own owner. With context.WithoutCancel alone it would re-enter
// the locks of its caller, and run beside it.
func ExampleWithOwner_goroutine() {
	client := exampleClient()
	defer client.Close()

	lock, balance, done := client.Lock("example:balance"), 100, make(chan error)
	err := lock.Do(context.Background(), func(ctx context.Context) error {
		own := holdfast.WithOwner(context.WithoutCancel(ctx))
		_, err := lock.TryLock(own)
		fmt.Println("the goroutine must wait:", errors.Is(err, holdfast.ErrNotAcquired))
		go func() {
			done <- lock.Do(own, func(context.Context) error { balance += 5; return nil })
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
