package rlatch_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/rlatch"
)

// Three workers count down. Waiters in any process continue after the last one.
func ExampleLatch() {
	client, _ := holdfast.Open(rlatch.Server().URL(), holdfast.WithCommandTimeout(time.Minute))
	defer client.Close()
	ctx := context.Background()

	done := client.Latch("rlatch-example:import")
	set, err := done.TrySetCount(ctx, 3)
	fmt.Println("set:", set, err)
	var workers sync.WaitGroup
	for range 3 {
		workers.Go(func() {
			if err := done.CountDown(ctx); err != nil {
				fmt.Println(err)
			}
		})
	}
	fmt.Println("open:", done.Await(ctx))
	workers.Wait()
	// Output:
	// set: true <nil>
	// open: <nil>
}

func ExampleOption() {
	client, _ := holdfast.Open(rlatch.Server().URL(), holdfast.WithCommandTimeout(time.Minute))
	defer client.Close()
	ctx := context.Background()

	done := client.Latch("rlatch-example:bounded")
	_, _ = done.TrySetCount(ctx, 1)
	fmt.Println(errors.Is(done.TryAwait(ctx), holdfast.ErrNotAcquired)) // without Wait, it checks once
	var worker sync.WaitGroup
	defer worker.Wait()
	worker.Go(func() { _ = done.CountDown(ctx) })
	fmt.Println(done.TryAwait(ctx, holdfast.Wait(time.Minute)))
	// Output:
	// true
	// <nil>
}
