// Package driver implements call.Client with holdfast. scripts/compare.sh copies it into each commit that it compares, so
// it uses only the root package, and only functions that the last release has too.
package driver

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/compare/call"
)

type client struct{ *holdfast.Client }

// New returns a client with the default options, except for a poll interval that isn't 0.
func New(rdb *redis.Client, poll time.Duration) (call.Client, error) {
	var opts []holdfast.Option
	if poll != 0 {
		opts = append(opts, holdfast.WithPollFallback(poll))
	}
	c, err := holdfast.New(rdb, opts...)
	if err != nil {
		return nil, err
	}
	return client{c}, nil
}

func (c client) Do(ctx context.Context, what call.Call, work func()) error {
	err := c.do(ctx, what, func(context.Context) error {
		work()
		return nil
	})
	if errors.Is(err, holdfast.ErrNotAcquired) {
		return nil
	}
	return err
}

func (c client) do(ctx context.Context, what call.Call, work func(context.Context) error) error {
	name := what.Names[0]
	wait := holdfast.Wait(what.Wait)
	switch what.Kind {
	case call.Plain:
		return c.Lock(name).Do(ctx, work, wait)
	case call.Lease:
		return c.Lock(name).Do(ctx, work, wait, holdfast.Lease(30*time.Second))
	case call.Owner:
		return c.Lock(name).Do(holdfast.WithOwner(ctx), work, wait)
	case call.Fenced:
		return c.FencedLock(name).Do(ctx, work, wait)
	case call.Fair:
		return c.FairLock(name).Do(ctx, work, wait)
	case call.Write:
		return c.RWLock(name).Write().Do(ctx, work, wait)
	case call.Read:
		return c.RWLock(name).Read().Do(ctx, work, wait)
	case call.Multi:
		var members []holdfast.Locker
		for _, name := range what.Names {
			members = append(members, c.Lock(name))
		}
		return c.MultiLock(members...).Do(ctx, work, wait)
	case call.Semaphore:
		s := c.Semaphore(name)
		if err := s.TryAcquire(ctx, 1, wait); err != nil {
			return err
		}
		return errors.Join(work(ctx), s.Release(ctx, 1))
	case call.Expirable:
		p, err := c.ExpirableSemaphore(name).TryAcquire(ctx, wait)
		if err != nil {
			return err
		}
		return errors.Join(work(ctx), p.Release(ctx))
	}
	return fmt.Errorf("unknown kind %q", what.Kind)
}
