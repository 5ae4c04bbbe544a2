package holdfast_test

import (
	"context"
	"fmt"
	"time"

	"github.com/holdfast-go/holdfast"
)

func ExampleWithClockTokens() {
	client := exampleClient(holdfast.WithClockTokens())
	defer client.Close()
	ctx := context.Background()

	lock := client.FencedLock("example:clock-tokens")
	before, _ := lock.Lock(ctx)
	if err := before.Unlock(ctx); err != nil {
		fmt.Println(err)
	}
	if _, err := lock.DeleteToken(ctx); err != nil { // as after a restart without persistence
		fmt.Println(err)
	}
	after, _ := lock.Lock(ctx)
	defer after.Unlock(ctx)
	fmt.Println(after.Token() > before.Token())
	// Output: true
}

func ExampleWithTokenTTL() {
	client := exampleClient(holdfast.WithTokenTTL(time.Hour))
	defer client.Close()
	ctx := context.Background()

	hold, _ := client.FencedLock("order:1042").Lock(ctx)
	fmt.Println(hold.Token() > 1e15) // the server's time in microseconds
	fmt.Println(hold.Unlock(ctx))    // an hour later nothing is left in Redis
	// Output:
	// true
	// <nil>
}
