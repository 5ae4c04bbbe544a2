package rsemaphore_test

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/rsemaphore"
)

// Each tenant runs as many jobs at once as its plan allows.
func ExampleExpirable_WithLimit() {
	client, _ := holdfast.Open(rsemaphore.Server().URL(), holdfast.WithCommandTimeout(time.Minute))
	defer client.Close()
	ctx := context.Background()

	jobs := client.ExpirableSemaphore("rsemaphore-example:jobs:acme")
	err := jobs.WithLimit(1).Do(ctx, func(ctx context.Context) error {
		_, err := jobs.WithLimit(1).TryAcquire(ctx)
		fmt.Println(errors.Is(err, holdfast.ErrNotAcquired))
		fmt.Println(jobs.WithLimit(10).Available(ctx)) // after an upgrade of the plan
		return nil
	})
	fmt.Println(err)
	// Output:
	// true
	// 9 <nil>
	// <nil>
}

func ExampleSemaphore() {
	client, _ := holdfast.Open(rsemaphore.Server().URL(), holdfast.WithCommandTimeout(time.Minute))
	defer client.Close()
	ctx := context.Background()

	s := client.Semaphore("rsemaphore-example:downloads")
	_, _ = s.TrySetPermits(ctx, 3) // only the first call sets it
	if err := s.Acquire(ctx, 2); err != nil {
		fmt.Println(err)
		return
	}
	defer s.Release(ctx, 2)
	err := s.TryAcquire(ctx, 2)
	fmt.Println(errors.Is(err, holdfast.ErrNotAcquired))
	fmt.Println(err)
	// Output:
	// true
	// holdfast: not acquired: "rsemaphore-example:downloads": wanted 2, free 1
}

func ExampleOption() {
	client, _ := holdfast.Open(rsemaphore.Server().URL(), holdfast.WithCommandTimeout(time.Minute))
	defer client.Close()
	ctx := context.Background()

	s := client.Semaphore("rsemaphore-example:options")
	_, _ = s.TrySetPermits(ctx, 1)
	fmt.Println(s.TryAcquire(ctx, 1, rsemaphore.Wait(time.Minute)), s.Release(ctx, 1))
	// Output:
	// <nil> <nil>
}

// The permits of a process that dies become free when their leases expire.
func ExampleExpirable() {
	client, _ := holdfast.Open(rsemaphore.Server().URL(), holdfast.WithCommandTimeout(time.Minute))
	defer client.Close()
	ctx := context.Background()

	e := client.ExpirableSemaphore("rsemaphore-example:workers").WithLimit(3)
	permits, _ := e.AcquireN(ctx, 2) // renewed until they are released
	available, _ := e.Available(ctx)
	fmt.Println("left:", available)

	ids := []string{permits[0].ID(), permits[1].ID()}
	fmt.Println(e.Release(ctx, ids...)) // any client can release by ID
	fmt.Println(errors.Is(e.Release(ctx, ids...), holdfast.ErrNotHeld))
	// Output:
	// left: 1
	// <nil>
	// true
}

func ExamplePermit() {
	client, _ := holdfast.Open(rsemaphore.Server().URL(), holdfast.WithCommandTimeout(time.Minute))
	defer client.Close()
	ctx := context.Background()

	e := client.ExpirableSemaphore("rsemaphore-example:permit").WithLimit(1)
	permit, err := e.Acquire(ctx, rsemaphore.Lease(time.Minute))
	if err != nil {
		fmt.Println(err)
		return
	}
	work := permit.Context() // canceled before anyone else can get the permit
	fmt.Println(work.Err(), permit.Release(ctx))
	fmt.Println(context.Cause(work))
	// Output:
	// <nil> <nil>
	// holdfast: hold released
}

// A handle transfers a permit to another process. It works once.
func ExamplePermit_Detach() {
	client, _ := holdfast.Open(rsemaphore.Server().URL(), holdfast.WithCommandTimeout(time.Minute))
	defer client.Close()
	ctx := context.Background()

	e := client.ExpirableSemaphore("rsemaphore-example:handle").WithLimit(1)
	permit, _ := e.Acquire(ctx)
	handle, _ := permit.Detach()

	permit, err := e.Resume(ctx, handle) // usually in another process
	fmt.Println(err, permit.Release(ctx))
	// Output:
	// <nil> <nil>
}

// A semaphore with a default needs no TrySetPermits, and recovers when Redis loses its key.
func ExampleSemaphore_WithDefault() {
	client, _ := holdfast.Open(rsemaphore.Server().URL(), holdfast.WithCommandTimeout(time.Minute))
	defer client.Close()
	ctx := context.Background()

	s := client.Semaphore("rsemaphore-example:db").WithDefault(50)
	fmt.Println(s.Acquire(ctx, 1))
	_, _ = s.Delete(ctx) // as after a restart without persistence
	fmt.Println(s.Release(ctx, 1))
	fmt.Println(s.Available(ctx))
	// Output:
	// <nil>
	// <nil>
	// 50 <nil>
}

// A default stores the number of permits, for a name that Java clients share.
func ExampleExpirable_WithDefault() {
	client, _ := holdfast.Open(rsemaphore.Server().URL(), holdfast.WithCommandTimeout(time.Minute))
	defer client.Close()
	ctx := context.Background()

	e := client.ExpirableSemaphore("rsemaphore-example:exports").WithDefault(3)
	err := e.Do(ctx, func(ctx context.Context) error {
		fmt.Println(e.Available(ctx))
		return nil
	})
	fmt.Println(err)
	// Output:
	// 2 <nil>
	// <nil>
}

// Requests for one permit can starve a request for several. If every caller waits for its permits under a fair lock, all
// are served in order. A caller that has a permit must not queue for another.
func ExampleExpirable_AcquireN() {
	client, _ := holdfast.Open(rsemaphore.Server().URL(), holdfast.WithCommandTimeout(time.Minute))
	defer client.Close()

	slots, queue := client.ExpirableSemaphore("rsemaphore-example:gpus").WithLimit(4), client.FairLock("rsemaphore-example:gpus:queue")
	run := func(ctx context.Context, n int) error {
		var permits []*rsemaphore.Permit
		defer func() { // also if Do fails after it has acquired them
			for _, p := range permits {
				if err := p.Release(ctx); err != nil {
					fmt.Println(err)
				}
			}
		}()
		err := queue.Do(ctx, func(context.Context) (err error) {
			permits, err = slots.AcquireN(ctx, n) // the outer ctx, because the lock's context ends with Do
			return err
		})
		if err != nil {
			return err
		}
		fmt.Println(len(permits), "permits:", permits[0].Context().Err())
		return nil
	}
	fmt.Println(run(context.Background(), 3))
	fmt.Println(slots.Available(context.Background()))
	// Output:
	// 3 permits: <nil>
	// <nil>
	// 4 <nil>
}
