package holdfast_test

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/rquota"
)

func ExampleClient_Lock() {
	client := exampleClient(holdfast.WithoutReleaseErrors())
	defer client.Shutdown(context.Background())
	ctx := context.Background()

	lock := client.Lock("example:order:42")
	err := lock.Do(ctx, func(held context.Context) error {
		_, err := lock.TryLock(ctx)
		fmt.Println("busy for another caller:", errors.Is(err, holdfast.ErrNotAcquired))

		return lock.Do(held, func(context.Context) error {
			fmt.Println("re-entered with the hold's context")
			return nil
		})
	}, holdfast.Wait(time.Minute))
	fmt.Println(err)
	// Output:
	// busy for another caller: true
	// re-entered with the hold's context
	// <nil>
}

func ExampleClient_RWLock() {
	client := exampleClient(holdfast.WithoutReleaseErrors())
	defer client.Shutdown(context.Background())
	ctx := context.Background()

	catalogue := client.RWLock("example:catalogue")
	for range 2 {
		reader, err := catalogue.Read().TryLock(ctx)
		if err != nil {
			fmt.Println(err)
			return
		}
		defer reader.Unlock(ctx)
		fmt.Println("reading")
	}
	_, err := catalogue.Write().TryLock(ctx)
	fmt.Println("busy for a writer:", errors.Is(err, holdfast.ErrNotAcquired))
	// Output:
	// reading
	// reading
	// busy for a writer: true
}

func ExampleClient_FencedLock() {
	client := exampleClient(holdfast.WithoutReleaseErrors())
	defer client.Shutdown(context.Background())
	ctx := context.Background()

	var newest int64 // in a database, module fence keeps this in a column
	write := func(token int64) string {
		if token < newest {
			return "rejected"
		}
		newest = token
		return "written"
	}

	var tokens []int64
	for range 2 {
		hold, err := client.FencedLock("example:balance").Lock(ctx)
		if err != nil {
			fmt.Println(err)
			return
		}
		tokens = append(tokens, hold.Token())
		fmt.Println(write(hold.Token()), hold.Unlock(ctx))
	}
	fmt.Println("a late write of the first holder is", write(tokens[0]))
	// Output:
	// written <nil>
	// written <nil>
	// a late write of the first holder is rejected
}

func ExampleClient_ExpirableSemaphore() {
	client := exampleClient(holdfast.WithoutReleaseErrors())
	defer client.Shutdown(context.Background())
	ctx := context.Background()

	exports := client.ExpirableSemaphore("example:exports").WithLimit(1)
	err := exports.Do(ctx, func(ctx context.Context) error { // ctx is canceled if the permit is lost
		_, err := exports.TryAcquire(ctx)
		fmt.Println("no second permit:", errors.Is(err, holdfast.ErrNotAcquired))
		return nil
	})
	fmt.Println(err)
	// Output:
	// no second permit: true
	// <nil>
}

func ExampleClient_Quota() {
	client := exampleClient(holdfast.WithoutReleaseErrors())
	defer client.Shutdown(context.Background())
	ctx := context.Background()

	quota := client.Quota("example:customer:7", rquota.Rate("hour", 2, time.Hour), rquota.Day("day", 100, time.UTC))
	for range 3 {
		d, err := quota.Allow(ctx)
		if err != nil {
			fmt.Println(err)
			return
		}
		fmt.Println("allowed:", d.Allowed)
	}
	// Output:
	// allowed: true
	// allowed: true
	// allowed: false
}
