package holdfast_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/rlock"
	"github.com/holdfast-go/holdfast/rquota"
)

// In these examples, the URL is that of a running server, such as redis://127.0.0.1:6379. exampleClient calls
// holdfast.Open with it.

func ExampleClient() {
	url := server.URL()
	client, err := holdfast.Open(url, holdfast.WithCommandTimeout(time.Minute))
	if err != nil {
		fmt.Println(err)
		return
	}
	ctx := context.Background()

	hold, err := client.Lock("example:order").Lock(ctx)
	if err != nil {
		fmt.Println(err)
		return
	}
	fmt.Println("holding", hold.Name())
	fmt.Println("unlock:", hold.Unlock(ctx))
	fmt.Println("shutdown:", client.Shutdown(ctx)) // lets the work under locks finish
	// Output:
	// holding example:order
	// unlock: <nil>
	// shutdown: <nil>
}

func ExampleNew() {
	rdb := redis.NewClient(server.Options()) // you own it: close it after the holdfast client
	client, err := holdfast.New(rdb, holdfast.WithPrefix("shop:"), holdfast.WithCommandTimeout(time.Minute))
	if err != nil {
		fmt.Println(err)
		return
	}
	err = client.Lock("example:new").Do(context.Background(), func(ctx context.Context) error {
		fmt.Println("locked:", rdb.Exists(ctx, "shop:example:new").Val() == 1)
		return nil
	})
	fmt.Println(err, client.Close(), rdb.Close())
	// Output:
	// locked: true
	// <nil> <nil> <nil>
}

// A password that expires is read for each new connection. ClusterOptions and FailoverOptions have the same field.
func ExampleNew_rotatingCredentials() {
	var token atomic.Pointer[string]
	token.Store(new("first token")) // store the next token before this one expires

	options := server.Options() // in production, also use the settings that docs/setup.md advises, and a TLSConfig
	options.CredentialsProviderContext = func(context.Context) (user, password string, err error) {
		return "default", *token.Load(), nil
	}
	rdb := redis.NewClient(options)
	defer rdb.Close()
	client, err := holdfast.New(rdb, holdfast.WithCommandTimeout(time.Minute))
	if err != nil {
		fmt.Println(err)
		return
	}
	defer client.Shutdown(context.Background())
	fmt.Println(client.Ping(context.Background()))
	// Output: <nil>
}

// The error reports who holds the lock, and for how long.
func ExampleNotAcquiredError() {
	client := exampleClient()
	defer client.Close()
	ctx := context.Background()
	hold, _ := client.Lock("example:taken").Lock(ctx, holdfast.Lease(time.Hour))
	defer hold.Unlock(ctx)

	_, err := client.Lock("example:taken").TryLock(ctx)
	if taken, ok := errors.AsType[*holdfast.NotAcquiredError](err); ok {
		fmt.Println(taken.Name, "is free in an hour at the latest:", taken.Remaining <= time.Hour)
	}
	// Output:
	// example:taken is free in an hour at the latest: true
}

func ExampleNotHeldError() {
	client := exampleClient()
	defer client.Close()
	ctx := holdfast.WithOwner(context.Background())
	lock := client.Lock("example:not-held")

	reason := func() holdfast.Reason {
		var e *holdfast.NotHeldError
		errors.As(lock.Unlock(ctx), &e)
		return e.Reason
	}
	fmt.Println(reason())
	_, _ = lock.TryLock(ctx) // an error would show in the output
	_ = lock.Unlock(ctx)     // likewise
	fmt.Println(reason())
	_, _ = lock.TryLock(ctx)
	_, _ = lock.ForceUnlock(ctx)
	fmt.Println(reason())
	// Output:
	// never held by this owner
	// already released
	// expired or lost
}

// With an explicit owner, the context that acquired a lock can also release it.
func ExampleWithOwner() {
	client := exampleClient()
	defer client.Close()
	lock := client.Lock("example:owner")

	ctx := holdfast.WithOwner(context.Background())
	if _, err := lock.TryLock(ctx, rlock.Wait(time.Minute), rlock.Lease(time.Hour)); err != nil {
		fmt.Println(err)
		return
	}
	defer lock.Unlock(ctx)

	_, again := lock.TryLock(ctx)                     // the same owner re-enters
	_, other := lock.TryLock(holdfast.WithOwner(ctx)) // another owner can't
	fmt.Println(again, errors.Is(other, holdfast.ErrNotAcquired))
	fmt.Println(lock.Unlock(ctx)) // the inner hold; the last one is deferred
	// Output:
	// <nil> true
	// <nil>
}

func ExampleWithOwnerID() {
	client := exampleClient()
	defer client.Close()
	ctx := holdfast.WithOwnerID(context.Background(), "17") // like Redisson's thread ID
	hold, _ := client.Lock("example:owner-id").Lock(ctx)
	// The holder ID ends in a sequence number that grows with every acquisition by this client.
	fmt.Println(strings.HasPrefix(hold.Owner(), client.ID()+":17:"), hold.Unlock(ctx))
	// Output:
	// true <nil>
}

// Code that runs under a lock uses the hold's context, and stops when that is canceled.
func ExampleHold() {
	client := exampleClient()
	defer client.Close()
	ctx := context.Background()
	lock := client.Lock("example:lost")
	hold, _ := lock.Lock(ctx)

	_, _ = lock.ForceUnlock(ctx) // as an operator would

	<-hold.Context().Done()
	fmt.Println("lost:", errors.Is(context.Cause(hold.Context()), holdfast.ErrLost))
	fmt.Println("unlock says so too:", errors.Is(hold.Unlock(ctx), holdfast.ErrLost))
	// Output:
	// lost: true
	// unlock says so too: true
}

// A handle transfers a hold to another process. It is a short string and can be resumed once.
func ExampleClient_Resume() {
	ctx := context.Background()
	web := exampleClient()
	worker := exampleClient()
	defer web.Close()
	defer worker.Close()

	hold, _ := web.Lock("example:hand-over").Lock(ctx)
	handle, err := hold.Detach()
	fmt.Println(err)

	taken, err := worker.Resume(ctx, handle)
	fmt.Println(err, taken.Name())
	_, err = web.Resume(ctx, handle)
	fmt.Println("a second time:", errors.Is(err, holdfast.ErrNotHeld))
	fmt.Println(taken.Unlock(ctx))
	// Output:
	// <nil>
	// <nil> example:hand-over
	// a second time: true
	// <nil>
}

type payment struct {
	Order  string
	Amount int
}

func ExampleDoValue() {
	client := exampleClient()
	defer client.Close()

	number, err := holdfast.DoValue(context.Background(), client.Lock("example:invoices"), func(context.Context) (int, error) {
		return 1042, nil // read and raise the last number here
	})
	fmt.Println(number, err)
	// Output: 1042 <nil>
}

// Calls for the same order run one at a time, across all processes.
func ExampleGuard() {
	client := exampleClient()
	defer client.Close()

	charge := holdfast.Guard(client,
		func(p payment) string { return "example:payment:" + p.Order },
		func(ctx context.Context, p payment) (string, error) {
			return fmt.Sprintf("charged %d for %s", p.Amount, p.Order), nil
		},
		holdfast.Wait(time.Minute))

	fmt.Println(charge(context.Background(), payment{Order: "42", Amount: 7}))
	// Output:
	// charged 7 for 42 <nil>
}

// Under a multi lock, each member has its own fencing token.
func ExampleHoldOf() {
	client := exampleClient()
	defer client.Close()

	both := client.MultiLock(client.FencedLock("example:account:17"), client.FencedLock("example:account:42"))
	fmt.Println(both.Do(context.Background(), func(ctx context.Context) error {
		hold, ok := holdfast.HoldOf(ctx, "example:account:17")
		fmt.Println(ok, hold.Name(), hold.Token() > 0)
		return nil
	}))
	// Output:
	// true example:account:17 true
	// <nil>
}

// An observer can track the number of waiters and holds, and their durations.
func ExampleWithObserver() {
	waiting, held := int64(0), 0 // in a program: gauges, and histograms for Waited and Held
	client := exampleClient(holdfast.WithObserver(func(e holdfast.Event) {
		switch e := e.(type) {
		case holdfast.Wanted:
			waiting += e.Permits
		case holdfast.Acquired:
			waiting -= e.Permits
			held++ // valid for locks and expirable permits; other permits have no holder, and e.Owner is empty
			fmt.Println("acquired", e.Kind, e.Name, e.Waited < time.Hour)
		case holdfast.Refused:
			waiting -= e.Permits
			fmt.Println("refused", e.Name, e.Err)
		case holdfast.Released:
			held--
			fmt.Println("released", e.Name, e.Held > 0, e.Err)
		case holdfast.HoldLost:
			held--
			fmt.Println("lost", e.Name, e.Cause)
		}
	}))
	defer client.Close()

	err := client.Lock("example:observed").Do(context.Background(), func(context.Context) error {
		fmt.Println("waiting:", waiting, "held:", held)
		return nil
	})
	fmt.Println("held:", held, err)
	// Output:
	// acquired lock example:observed true
	// waiting: 0 held: 1
	// released example:observed true <nil>
	// held: 0 <nil>
}

func ExampleWithoutReplicas() {
	// This lock only saves duplicate work, so a second holder after a failover is better than a pause.
	client := exampleClient(holdfast.WithoutReplicas())
	defer client.Close()

	err := client.Lock("example:thumbnail").Do(context.Background(), func(context.Context) error { return nil })
	fmt.Println(err)
	// Output: <nil>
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

func ExampleClient_Lock() {
	client := exampleClient()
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
	client := exampleClient()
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
	client := exampleClient()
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
	client := exampleClient()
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
	client := exampleClient()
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
