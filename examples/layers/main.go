// Layers shows re-entry. Each layer of a service locks the account, because each can be called on
// its own. Within a request, the context carries the hold, so the inner layers re-enter the lock.
// It stays held until the outermost layer releases it.
//
//	go run ./examples/layers
package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/examples/internal/stage"
)

const account = "account:42"

func main() { stage.Main(run) }

func run(ctx context.Context, s *stage.Stage) error {
	pods, stop, err := s.Pods(2)
	if err != nil {
		return err
	}
	defer stop()
	b := &bank{Stage: s, locks: pods[0], other: pods[1]}

	if err := b.handle(ctx); err != nil {
		return err
	}
	balance, err := s.DB.Get(ctx, b.balance()).Int()
	if err != nil {
		return err
	}
	if balance != 70 {
		return fmt.Errorf("the balance is %d instead of 70", balance)
	}
	if err := b.expect(ctx, "after the request", false); err != nil {
		return err
	}
	stage.Say("", "three layers, one lock; the balance is %d", balance)
	return nil
}

type bank struct {
	*stage.Stage
	locks *holdfast.Client
	other *holdfast.Client // another process, which wants the same account
}

func (b *bank) balance() string { return b.Prefix + "balance" }

// handle serves a request with two steps that must not be interleaved with another request.
func (b *bank) handle(ctx context.Context) error {
	return b.layer(ctx, "handler", 1, func(ctx context.Context) error {
		if err := b.book(ctx, 100); err != nil {
			return err
		}
		return b.book(ctx, -30)
	})
}

// book is the service.
func (b *bank) book(ctx context.Context, amount int64) error {
	return b.layer(ctx, "service", 2, func(ctx context.Context) error { return b.save(ctx, amount) })
}

// save is the repository.
func (b *bank) save(ctx context.Context, amount int64) error {
	return b.layer(ctx, "storage", 3, func(ctx context.Context) error {
		return b.DB.IncrBy(ctx, b.balance(), amount).Err()
	})
}

// layer runs work under the lock, and checks the hold count. Pass on the context that Do provides.
// With any other context, an inner layer would wait for this hold and deadlock.
func (b *bank) layer(ctx context.Context, who string, depth int, work func(context.Context) error) error {
	lock := b.locks.Lock(account)
	return lock.Do(ctx, func(ctx context.Context) error {
		holds, err := lock.HoldCount(ctx)
		if err != nil {
			return err
		}
		stage.Say(who, "%d holds", holds)
		if holds != depth {
			return fmt.Errorf("the %s has %d holds instead of %d", who, holds, depth)
		}
		if err := work(ctx); err != nil {
			return err
		}
		return b.expect(ctx, "in the "+who, true)
	})
}

// expect checks whether the lock is busy for another process.
func (b *bank) expect(ctx context.Context, when string, taken bool) error {
	hold, err := b.other.Lock(account).TryLock(holdfast.WithOwner(ctx))
	switch {
	case errors.Is(err, holdfast.ErrNotAcquired) && taken:
		return nil
	case err != nil:
		return fmt.Errorf("%s another process tried the lock: %w", when, err)
	case taken:
		return fmt.Errorf("%s another process acquired the lock", when)
	}
	return hold.Unlock(ctx)
}
