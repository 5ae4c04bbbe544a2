package main

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/rquota"
)

const (
	goroutines = 64
	// contendEvery is the distance between the names for which a second client waits.
	contendEvery = 100
	// contendFor is how long those are held, so that the second client has time to queue and subscribe.
	contendFor = 20 * time.Millisecond
)

// workload is one kind of primitive.
type workload struct {
	kind string
	// use acquires name, calls fn, and releases it.
	use func(ctx context.Context, c *holdfast.Client, name string, fn func(context.Context) error) error
}

var workloads = []workload{
	{"lock", func(ctx context.Context, c *holdfast.Client, name string, fn func(context.Context) error) error {
		return c.Lock(name).Do(ctx, fn)
	}},
	{"fenced-lock", func(ctx context.Context, c *holdfast.Client, name string, fn func(context.Context) error) error {
		return c.FencedLock(name).Do(ctx, fn)
	}},
	{"semaphore", func(ctx context.Context, c *holdfast.Client, name string, fn func(context.Context) error) error {
		return c.ExpirableSemaphore(name).WithLimit(1).Do(ctx, fn)
	}},
	{"quota", func(ctx context.Context, c *holdfast.Client, name string, fn func(context.Context) error) error {
		q := c.Quota(name, rquota.Rate("second", 10, time.Second).Burst(1), rquota.Window("day", 100_000, 24*time.Hour))
		grant, err := q.Acquire(ctx, rquota.Cost("day", 10))
		if err != nil {
			return err
		}
		return errors.Join(fn(ctx), grant.Settle(ctx, rquota.Cost("day", 7)))
	}},
}

// run uses n new names that contain label.
func (w workload) run(ctx context.Context, clients [2]*holdfast.Client, label string, n int) error {
	var last atomic.Int64
	all, ctx := errgroup.WithContext(ctx)
	for range goroutines {
		all.Go(func() error {
			for i := last.Add(1); i <= int64(n); i = last.Add(1) {
				name := fmt.Sprintf("%s:%s:%d", w.kind, label, i)
				if err := w.useOnce(ctx, clients, name, i%contendEvery == 0); err != nil {
					return fmt.Errorf("%s: %w", name, err)
				}
			}
			return nil
		})
	}
	return all.Wait()
}

func (w workload) useOnce(ctx context.Context, clients [2]*holdfast.Client, name string, isContended bool) error {
	var waiter errgroup.Group
	err := w.use(ctx, clients[0], name, func(context.Context) error {
		if isContended {
			waiter.Go(func() error { return w.use(ctx, clients[1], name, func(context.Context) error { return nil }) })
			time.Sleep(contendFor)
		}
		return nil
	})
	return errors.Join(err, waiter.Wait())
}
