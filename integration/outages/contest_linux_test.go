//go:build verify

package outages

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
)

// contestedLocks are the kinds of lock that both sides of a partition compete for.
var contestedLocks = map[string]func(c *holdfast.Client, name string) holdfast.Locker{
	"plain":  func(c *holdfast.Client, name string) holdfast.Locker { return c.Lock(name) },
	"fair":   func(c *holdfast.Client, name string) holdfast.Locker { return c.FairLock(name) },
	"fenced": func(c *holdfast.Client, name string) holdfast.Locker { return c.FencedLock(name) },
	"write":  func(c *holdfast.Client, name string) holdfast.Locker { return c.RWLock(name).Write() },
}

// contest is a hold on one side of a partition, and a caller on the other side that waits for the same lock.
type contest struct {
	first *holdfast.Hold

	ended   chan struct{} // closed when the first hold has ended
	endedAt time.Time

	notReplicated chan struct{} // closed when the waiter first gets ErrNotReplicated

	granted    chan struct{} // closed when the waiter has the lock
	grantedAt  time.Time
	second     *holdfast.Hold
	overlapped bool // the first hold was still live then
}

// newContest starts the waiter, which gives up when ctx ends. The test's cleanup waits for it.
func newContest(ctx context.Context, t *testing.T, first *holdfast.Hold, rival holdfast.Locker) *contest {
	x := &contest{first: first, ended: make(chan struct{}), notReplicated: make(chan struct{}), granted: make(chan struct{})}
	context.AfterFunc(first.Context(), func() {
		x.endedAt = time.Now()
		close(x.ended)
	})
	var waiter sync.WaitGroup
	t.Cleanup(waiter.Wait)
	waiter.Go(func() {
		refused := sync.OnceFunc(func() { close(x.notReplicated) })
		for {
			h, err := rival.Lock(ctx)
			switch {
			case err == nil:
				x.overlapped, x.second, x.grantedAt = first.Context().Err() == nil, h, time.Now()
				close(x.granted)
				return
			case ctx.Err() != nil:
				return
			case errors.Is(err, holdfast.ErrNotReplicated):
				refused()
			default:
				t.Errorf("the waiter for %s got: %v", first.Name(), err)
				return
			}
		}
	})
	return x
}

// anyEnded reports whether one of the first holds has ended.
func anyEnded(contests []*contest) bool {
	return slices.ContainsFunc(contests, func(x *contest) bool { return x.first.Context().Err() != nil })
}

// acquireRetrying calls TryLock until it succeeds, returns want, or fails for a reason that doesn't pass by itself.
func acquireRetrying(ctx context.Context, l holdfast.Locker, want error) (*holdfast.Hold, error) {
	for {
		h, err := l.TryLock(ctx)
		passing := errors.Is(err, holdfast.ErrUnavailable) || errors.Is(err, holdfast.ErrNotReplicated) || errors.Is(err, holdfast.ErrNotAcquired)
		if !passing || errors.Is(err, want) || ctx.Err() != nil {
			return h, err
		}
		pause(pollInterval)
	}
}
