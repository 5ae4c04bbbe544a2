package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/redisson"
	"github.com/holdfast-go/holdfast/rlock"
)

// playHoldfast runs s with new holdfast clients, as JVM.Play does with Redisson. It fails if a request has any error
// but a timed-out wait.
func playHoldfast(ctx context.Context, url string, s redisson.Schedule, p player, options ...holdfast.Option) ([]redisson.Outcome, error) {
	var clients []*holdfast.Client
	for range s.Clients {
		c, err := holdfast.Open(url, options...)
		if err != nil {
			return nil, err
		}
		defer c.Close()
		clients = append(clients, c)
	}
	if s.Permits > 0 {
		if _, err := clients[0].Semaphore(s.Name).TrySetPermits(ctx, s.Permits); err != nil {
			return nil, err
		}
	}
	outcomes := make([]redisson.Outcome, len(s.Requests))
	var calls errgroup.Group
	start := time.Now()
	for i, r := range s.Requests {
		if err := sleepPrecisely(r.Arrival - time.Since(start)); err != nil {
			return nil, errors.Join(err, calls.Wait())
		}
		calls.Go(func() error {
			ctx := ctx
			if p == ownerPlayer {
				ctx = holdfast.WithOwner(ctx)
			}
			called := time.Now()
			err := whileHolding(ctx, clients[r.Client], s, r.Kind, func(context.Context) error {
				outcomes[i] = redisson.Outcome{Served: true, Waited: time.Since(called)}
				return sleepPrecisely(r.Work)
			})
			if errors.Is(err, holdfast.ErrNotAcquired) {
				return nil
			}
			return err
		})
	}
	return outcomes, calls.Wait()
}

// whileHolding acquires the name of s, calls work, and releases the name.
func whileHolding(ctx context.Context, c *holdfast.Client, s redisson.Schedule, kind redisson.Kind, work func(context.Context) error) error {
	options := []rlock.Option{holdfast.Wait(s.MaxWait)}
	if s.Lease > 0 {
		options = append(options, holdfast.Lease(s.Lease))
	}
	switch kind {
	case redisson.Lock:
		return c.Lock(s.Name).Do(ctx, work, options...)
	case redisson.FairLock:
		return c.FairLock(s.Name).Do(ctx, work, options...)
	case redisson.FencedLock:
		return c.FencedLock(s.Name).Do(ctx, work, options...)
	case redisson.ReadLock:
		return c.RWLock(s.Name).Read().Do(ctx, work, options...)
	case redisson.WriteLock:
		return c.RWLock(s.Name).Write().Do(ctx, work, options...)
	case redisson.Semaphore:
		semaphore := c.Semaphore(s.Name)
		if err := semaphore.TryAcquire(ctx, 1, options...); err != nil {
			return err
		}
		err := work(ctx)
		return errors.Join(err, semaphore.Release(ctx, 1))
	}
	return fmt.Errorf("unknown kind %q", kind)
}

// sleepPrecisely blocks for d. With time.Sleep, the same work would take longer in Go than in Java; see alarm.
func sleepPrecisely(d time.Duration) error {
	if d <= 0 {
		return nil
	}
	timer, err := newAlarm()
	if err != nil {
		return err
	}
	defer timer.Close()
	return timer.sleep(d)
}
