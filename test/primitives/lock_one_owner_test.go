package primitives

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/rlock"
)

// Goroutines of one owner that release concurrently don't mistake each other's release for a loss.
func TestUnlocksOfOneOwnerAtOnce(t *testing.T) {
	t.Parallel()
	c := connect(t)
	l := c.Lock(t.Name())
	for range 50 {
		ctx := holdfast.WithOwner(t.Context())
		var holds []*holdfast.Hold
		for range 8 {
			h, err := l.Lock(ctx)
			require.NoError(t, err)
			holds = append(holds, h)
		}
		var wg sync.WaitGroup
		for i, h := range holds {
			wg.Go(func() {
				unlock := h.Unlock
				if i%2 == 0 {
					unlock = l.Unlock // whichever is the latest then
				}
				if err := unlock(ctx); err != nil && !(i%2 == 1 && errors.Is(err, holdfast.ErrNotHeld) && !errors.Is(err, holdfast.ErrLost)) {
					t.Error(err)
				}
			})
		}
		wg.Wait()
		// If one hold was released twice, another remains; release it.
		for l.Unlock(ctx) == nil {
		}
		locked, err := l.IsLocked(ctx)
		require.NoError(t, err)
		require.False(t, locked)
	}
}

// Two concurrent Unlock(ctx) calls of one owner release two holds.
func TestUnlockByOwnerTwiceAtOnce(t *testing.T) {
	t.Parallel()
	l := connect(t).Lock(t.Name())
	for range 50 {
		ctx := holdfast.WithOwner(t.Context())
		for range 2 {
			_, err := l.Lock(ctx)
			require.NoError(t, err)
		}
		var wg sync.WaitGroup
		for range 2 {
			wg.Go(func() {
				if err := l.Unlock(ctx); err != nil {
					t.Error(err)
				}
			})
		}
		wg.Wait()
		locked, err := l.IsLocked(ctx)
		require.NoError(t, err)
		require.False(t, locked, "a hold was left behind")
	}
}

func TestNonReentrantAgainstSiblings(t *testing.T) {
	t.Parallel()
	c := connect(t)
	l := c.Lock(t.Name(), rlock.NonReentrant())
	for range 50 {
		ctx := holdfast.WithOwner(t.Context())
		var wg sync.WaitGroup
		holds := make(chan *holdfast.Hold, 4)
		for range 4 {
			wg.Go(func() {
				h, err := l.TryLock(ctx, holdfast.Wait(redistest.Hang))
				switch {
				case err == nil:
					holds <- h
				case !errors.Is(err, holdfast.ErrReentry):
					t.Error(err)
				}
			})
		}
		wg.Wait()
		require.Len(t, holds, 1)
		require.NoError(t, (<-holds).Unlock(ctx))
	}
}

// A waiter re-enters as soon as its owner holds the lock, even from behind another owner in the local queue. It
// must not wait for waiters that its own owner blocks.
func TestSiblingReentersFromTheLocalQueue(t *testing.T) {
	t.Parallel()
	c := connect(t)
	l := c.Lock(t.Name())
	first, err := l.Lock(t.Context())
	require.NoError(t, err)
	owner := holdfast.WithOwner(t.Context())
	type grant struct {
		who  string
		hold *holdfast.Hold
	}
	got := make(chan grant, 3)
	wait := func(who string, ctx context.Context) {
		go func() {
			h, err := l.Lock(ctx)
			if err != nil {
				t.Error(err)
			}
			got <- grant{who, h}
		}()
	}
	wait("sibling 1", owner)
	wait("stranger", holdfast.WithOwner(t.Context()))
	wait("sibling 2", owner)
	require.NoError(t, first.Unlock(t.Context()))

	byWho := map[string]*holdfast.Hold{}
	for range 2 {
		g := redistest.Receive(t, got, "a sibling enters")
		if g.who == "stranger" { // it was first in the queue; the siblings are next
			byWho[g.who] = g.hold
			require.NoError(t, g.hold.Unlock(t.Context()))
			g = redistest.Receive(t, got, "a sibling enters")
		}
		byWho[g.who] = g.hold
	}
	require.Contains(t, byWho, "sibling 1")
	require.Contains(t, byWho, "sibling 2")
	require.NoError(t, byWho["sibling 1"].Unlock(t.Context()))
	require.NoError(t, byWho["sibling 2"].Unlock(t.Context()))
	if _, done := byWho["stranger"]; !done {
		require.NoError(t, redistest.Receive(t, got, "the stranger enters").hold.Unlock(t.Context()))
	}
}

// If ForceUnlock races with a re-entry, every hold either is canceled or exists in Redis.
func TestForceUnlockRacesWithReentry(t *testing.T) {
	t.Parallel()
	c, other := connect(t), connect(t)
	for i := range 30 {
		l := c.Lock(fmt.Sprint(t.Name(), i))
		outer, err := l.Lock(t.Context())
		require.NoError(t, err)
		var inner *holdfast.Hold
		var wg sync.WaitGroup
		wg.Go(func() {
			h, err := l.Lock(outer.Context())
			if err != nil && !errors.Is(err, context.Canceled) {
				t.Error(err)
			}
			inner = h
		})
		wg.Go(func() {
			if _, err := l.ForceUnlock(t.Context()); err != nil {
				t.Error(err)
			}
		})
		wg.Wait()
		if inner == nil || inner.Context().Err() != nil {
			continue
		}
		// The hold is live, so no other client can acquire the lock.
		_, err = other.Lock(l.Name()).TryLock(t.Context())
		if inner.Context().Err() == nil {
			require.ErrorIs(t, err, holdfast.ErrNotAcquired)
		}
		require.NoError(t, inner.Unlock(t.Context()))
	}
}

// A name may have any bytes, and a handle carries them.
func TestHandleOfAnyName(t *testing.T) {
	t.Parallel()
	a, b := connect(t), connect(t)
	h, err := a.Lock(t.Name() + "\xff\x00é").Lock(t.Context())
	require.NoError(t, err)
	handle, err := h.Detach()
	require.NoError(t, err)
	taken, err := b.Resume(t.Context(), handle)
	require.NoError(t, err)
	require.Equal(t, h.Name(), taken.Name())
	require.NoError(t, taken.Unlock(t.Context()))
}
