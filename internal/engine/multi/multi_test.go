package multi

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/engine/composite"
	"github.com/holdfast-go/holdfast/internal/engine/hold"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

const roundTrip = 60 * time.Millisecond // to a distant server

// distantLock is a custom Locker on a distant server.
type distantLock struct {
	composite.Locker
	name string
	free chan struct{} // one slot
}

func (l *distantLock) Name() string { return l.name }

func (l *distantLock) acquire(ctx context.Context, _ composite.Locker, blocks bool, _ []hold.Option) (hold.Impl, error) {
	if !blocks {
		return l.tryLock(ctx)
	}
	<-l.free
	time.Sleep(roundTrip)
	return &distantHold{ctx: ctx, lock: l}, nil
}

func (l *distantLock) tryLock(ctx context.Context) (hold.Impl, error) {
	select {
	case <-l.free:
		time.Sleep(roundTrip)
		return &distantHold{ctx: ctx, lock: l}, nil
	default:
		return nil, &errs.NotAcquiredError{Name: l.name, Remaining: time.Second}
	}
}

type distantHold struct {
	hold.Impl
	ctx  context.Context // that of the hold
	lock *distantLock
}

func (h *distantHold) Name() string             { return h.lock.name }
func (h *distantHold) Context() context.Context { return h.ctx }
func (h *distantHold) ExpiresAt() time.Time     { return time.Now().Add(time.Minute) }

func (h *distantHold) Unlock(context.Context) error {
	time.Sleep(roundTrip)
	h.lock.free <- struct{}{}
	return nil
}

// Two multi locks that keep taking each other's members soon make progress, even if a round trip takes
// longer than the backoff that suits a nearby server.
func TestMultiLocksDontLivelockOnADistantServer(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		members := make([]composite.Member, 2)
		for i, name := range []string{"a", "b"} {
			l := &distantLock{name: name, free: make(chan struct{}, 1)}
			l.free <- struct{}{}
			members[i] = composite.Member{Locker: l, Acquire: l.acquire, IsCustom: true}
		}
		const calls = 5000
		waits := make(chan time.Duration, 2*calls)
		var all errgroup.Group
		for range 2 {
			l := Make(new(composite.Lock), slices.Clone(members), nil)
			all.Go(func() error {
				for range calls {
					start := time.Now()
					h, err := l.Call(t.Context(), "multi", nil, true, l.Acquire)
					if err != nil {
						return err
					}
					waits <- time.Since(start)
					if err := h.Unlock(t.Context()); err != nil {
						return err
					}
				}
				return nil
			})
		}
		all.Go(func() error { // a multi lock that finds b busy waits for it, and so acquires it first
			for range calls / 50 {
				time.Sleep(50 * roundTrip)
				h, err := members[1].Acquire(t.Context(), members[1].Locker, true, nil)
				if err != nil {
					return err
				}
				if err := h.Unlock(t.Context()); err != nil {
					return err
				}
			}
			return nil
		})
		require.NoError(t, all.Wait())
		close(waits)
		var longest time.Duration
		for d := range waits {
			longest = max(longest, d)
		}
		require.Less(t, longest, 10*time.Second)
	})
}

// The backoff is short if the round acquired nothing. Otherwise it grows with the time for which the round
// held members.
func TestMultiLockBackoffGrowsWithTimeHeld(t *testing.T) {
	nothing := &multiRound{}
	some := &multiRound{last: &distantHold{}, since: time.Now().Add(-roundTrip)}
	hour := &multiRound{last: &distantHold{}, since: time.Now().Add(-time.Hour)}
	require.Equal(t, 2*minMultiBackoff, nothing.backoff().First)
	require.Equal(t, 8*minMultiBackoff, nothing.backoff().Max)
	require.GreaterOrEqual(t, some.backoff().First, 2*roundTrip)
	require.Equal(t, maxMultiBackoff, hour.backoff().Max)
}

func (h *distantHold) InnerContext() context.Context { return h.ctx }
