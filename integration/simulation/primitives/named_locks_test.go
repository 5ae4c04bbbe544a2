package primitives

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
)

func (s scene) requireTry(want bool, try func(context.Context, string) (bool, error)) {
	s.Helper()
	got, err := try(s.Ctx, "a")
	require.NoError(s, err)
	require.Equal(s, want, got)
}

func TestNamedLocksExcludeAndAreNotReentrant(t *testing.T) {
	play(t, func(s scene) {
		c := s.client("c")
		own, other := c.ByName(), s.client("other").ByName()
		s.Ctx = holdfast.WithOwner(s.Ctx) // an owner would re-enter a Lock
		ctx, cancel := context.WithCancel(s.Ctx)
		require.NoError(s, own.Lock(ctx, "a"))
		cancel()
		time.Sleep(time.Minute)
		for _, n := range []*holdfast.NamedLocks{own, other} {
			s.requireTry(false, n.TryLock)
			s.requireTry(false, n.TryRLock)
			require.ErrorIs(s, n.RUnlock(s.Ctx, "a"), holdfast.ErrNotHeld)
		}
		require.ErrorIs(s, other.Unlock(s.Ctx, "a"), holdfast.ErrNotHeld)
		require.NoError(s, c.ByName().Unlock(ctx, "a"))

		s.requireTry(true, own.TryRLock)
		require.NoError(s, own.RLock(s.Ctx, "a"))
		s.requireTry(true, other.TryRLock)
		require.NoError(s, other.RUnlock(s.Ctx, "a"))
		require.NoError(s, own.RUnlock(s.Ctx, "a"))
		s.requireTry(false, other.TryLock)
		require.NoError(s, own.RUnlock(s.Ctx, "a"))
		s.requireTry(true, other.TryLock)
	})
}

func TestLostNameStaysTakenUntilItIsUnlocked(t *testing.T) {
	t.Parallel()
	for _, isRead := range []bool{false, true} {
		playSerially(t, func(s scene) {
			n := s.client("c").ByName()
			lock, unlock := n.Lock, n.Unlock
			if isRead {
				lock, unlock = n.RLock, n.RUnlock
			}
			require.NoError(s, lock(s.Ctx, "a"))
			s.Servers[0].DB().FlushDB()
			time.Sleep(15 * time.Second)
			s.requireTry(false, n.TryLock)
			s.requireTry(false, n.TryRLock)
			second := make(chan error, 1)
			go func() { second <- lock(s.Ctx, "a") }()
			synctest.Sleep(time.Second)
			require.Empty(s, second)
			other := s.client("other").ByName()
			s.requireTry(true, other.TryLock)
			require.NoError(s, other.Unlock(s.Ctx, "a"))

			require.ErrorIs(s, unlock(s.Ctx, "a"), holdfast.ErrLost)
			require.NoError(s, <-second)
			s.requireTry(false, other.TryLock)
			require.NoError(s, unlock(s.Ctx, "a"))
		})
	}
}
