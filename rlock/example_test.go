package rlock_test

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/rlock"
)

func ExampleLock() {
	client, _ := holdfast.Open(rlock.URL(), holdfast.WithCommandTimeout(time.Minute))
	defer client.Close()
	ctx := context.Background()

	lock := client.Lock("rlock-example:lock")
	outer, _ := lock.Lock(ctx)
	inner, _ := lock.Lock(outer.Context()) // re-enters: the context derives from the hold
	count, _ := lock.HoldCount(outer.Context())
	fmt.Println("holds:", count)
	fmt.Println(inner.Unlock(ctx), outer.Unlock(ctx))
	// Output:
	// holds: 2
	// <nil> <nil>
}

// Code that takes a Locker works with every kind of lock.
func ExampleLocker() {
	client, _ := holdfast.Open(rlock.URL(), holdfast.WithCommandTimeout(time.Minute))
	defer client.Close()

	nightly := func(l rlock.Locker) error {
		return l.Do(context.Background(), func(ctx context.Context) error {
			fmt.Println("running under", l.Name())
			return ctx.Err()
		}, rlock.Wait(time.Minute))
	}
	fmt.Println(nightly(client.Lock("rlock-example:nightly")))
	// Output:
	// running under rlock-example:nightly
	// <nil>
}

func ExampleHold_Extend() {
	client, _ := holdfast.Open(rlock.URL(), holdfast.WithCommandTimeout(time.Minute))
	defer client.Close()
	ctx := context.Background()

	hold, _ := client.Lock("rlock-example:extend").Lock(ctx, rlock.Lease(time.Minute))
	defer hold.Unlock(ctx)
	before := hold.ExpiresAt()
	err := hold.Extend(ctx, time.Hour)
	fmt.Println(err, hold.ExpiresAt().After(before))
	// Output:
	// <nil> true
}

func ExampleOption() {
	client, _ := holdfast.Open(rlock.URL(), holdfast.WithCommandTimeout(time.Minute))
	defer client.Close()
	ctx := context.Background()

	opts := []rlock.Option{rlock.Wait(time.Minute), rlock.Lease(5 * time.Minute)}
	hold, err := client.Lock("rlock-example:options").TryLock(ctx, opts...)
	fmt.Println(err, hold.Unlock(ctx))
	// Output:
	// <nil> <nil>
}

func ExampleCreateOption() {
	client, _ := holdfast.Open(rlock.URL(), holdfast.WithCommandTimeout(time.Minute))
	defer client.Close()
	ctx := context.Background()

	lock := client.Lock("rlock-example:non-reentrant", rlock.NonReentrant())
	hold, _ := lock.Lock(ctx)
	defer hold.Unlock(ctx)
	_, err := lock.Lock(hold.Context())
	fmt.Println(errors.Is(err, holdfast.ErrReentry))
	// Output:
	// true
}

// Send the token with each write to the resource that the lock protects. See module fence.
func ExampleFencedLock() {
	client, _ := holdfast.Open(rlock.URL(), holdfast.WithCommandTimeout(time.Minute))
	defer client.Close()
	ctx := context.Background()

	lock := client.FencedLock("rlock-example:fenced")
	first, _ := lock.Lock(ctx)
	inner, _ := lock.Lock(first.Context())
	fmt.Println("a re-entry keeps its token:", inner.Token() == first.Token())
	fmt.Println(inner.Unlock(ctx), first.Unlock(ctx))

	second, _ := lock.Lock(ctx)
	fmt.Println("the next holder's is larger:", second.Token() > first.Token())
	fmt.Println(second.Unlock(ctx))
	// Output:
	// a re-entry keeps its token: true
	// <nil> <nil>
	// the next holder's is larger: true
	// <nil>
}

// After Redis has lost its data, continue from the largest token that the database has seen.
func ExampleFencedLock_RaiseToken() {
	client, _ := holdfast.Open(rlock.URL(), holdfast.WithCommandTimeout(time.Minute))
	defer client.Close()
	ctx := context.Background()

	lock := client.FencedLock("rlock-example:restored")
	const seen = 4_000_000_000_000_000 // SELECT max(last_fence) FROM …; the server's clock was far ahead
	fmt.Println(lock.RaiseToken(ctx, seen))
	hold, _ := lock.Lock(ctx)
	fmt.Println(hold.Token())
	fmt.Println(hold.Unlock(ctx))
	fmt.Println(lock.DeleteToken(ctx)) // the name is retired
	// Output:
	// <nil>
	// 4000000000000001
	// <nil>
	// true <nil>
}

func ExampleSpinLock() {
	client, _ := holdfast.Open(rlock.URL(), holdfast.WithCommandTimeout(time.Minute))
	defer client.Close()
	ctx := context.Background()

	lock := client.SpinLock("rlock-example:spin", nil) // the default backoff doubles from 1 ms to 128 ms
	hold, err := lock.TryLock(ctx, rlock.Wait(time.Minute))
	fmt.Println(err, hold.Unlock(ctx))
	// Output:
	// <nil> <nil>
}

func ExampleBackoff() {
	client, _ := holdfast.Open(rlock.URL(), holdfast.WithCommandTimeout(time.Minute))
	defer client.Close()
	ctx := context.Background()

	for _, b := range []rlock.Backoff{
		rlock.ConstantBackoff(50 * time.Millisecond),
		rlock.ExponentialBackoff{Initial: 10 * time.Millisecond, Max: time.Second},
	} {
		hold, err := client.SpinLock("rlock-example:backoff", b).Lock(ctx)
		fmt.Println(err, hold.Unlock(ctx))
	}
	// Output:
	// <nil> <nil>
	// <nil> <nil>
}

func ExampleConstantBackoff() {
	b := rlock.ConstantBackoff(50 * time.Millisecond)
	fmt.Println(b.Delay(1), b.Delay(20))
	// Output: 50ms 50ms
}

func ExampleExponentialBackoff() {
	b := rlock.ExponentialBackoff{Initial: 10 * time.Millisecond, Max: time.Second, Multiplier: 3}
	d := b.Delay(2)
	fmt.Println(d >= 15*time.Millisecond, d <= 30*time.Millisecond, b.Delay(100) <= time.Second)
	// Output: true true true
}

// Waiters acquire the lock in the order in which they arrive, across all processes.
func ExampleFairLock() {
	client, _ := holdfast.Open(rlock.URL(), holdfast.WithCommandTimeout(time.Minute))
	defer client.Close()
	ctx := context.Background()

	lock := client.FairLock("rlock-example:fair")
	hold, _ := lock.Lock(ctx)
	served := make(chan bool)
	go func() {
		next, _ := lock.Lock(ctx) // joins the queue
		served <- true
		_ = next.Unlock(ctx)
	}()
	_, err := lock.TryLock(ctx) // neither joins nor overtakes the queue
	fmt.Println(errors.Is(err, holdfast.ErrNotAcquired))
	_ = hold.Unlock(ctx)
	fmt.Println(<-served)
	// Output:
	// true
	// true
}

// The lock stays reserved only if the job has started.
func ExampleMayStay() {
	client, _ := holdfast.Open(rlock.URL(), holdfast.WithCommandTimeout(time.Minute))
	defer client.Close()
	ctx := context.Background()

	lock := client.Lock("rlock-example:may-stay")
	for _, started := range []bool{false, true} {
		hold, _ := lock.TryLock(ctx, rlock.MayStay(time.Minute))
		if started {
			_ = hold.AtLeast(time.Minute)
		}
		_ = hold.Unlock(ctx)
		fmt.Println(lock.IsLocked(ctx))
	}
	// Output:
	// false <nil>
	// true <nil>
}
