package scenarios

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
)

func (s *scene) requireTry(want bool, try func(context.Context, string) (bool, error)) {
	s.Helper()
	got, err := try(s.ctx, "a")
	require.NoError(s, err)
	require.Equal(s, want, got)
}

func TestNamedLocksExcludeAndAreNotReentrant(t *testing.T) {
	t.Parallel()
	play(t, func(s *scene) {
		c := s.client("c")
		own, other := c.ByName(), s.client("other").ByName()
		s.ctx = holdfast.WithOwner(s.ctx) // an owner would re-enter a Lock
		ctx, cancel := context.WithCancel(s.ctx)
		require.NoError(s, own.Lock(ctx, "a"))
		cancel()
		time.Sleep(time.Minute)
		for _, n := range []*holdfast.NamedLocks{own, other} {
			s.requireTry(false, n.TryLock)
			s.requireTry(false, n.TryRLock)
			require.ErrorIs(s, n.RUnlock(s.ctx, "a"), holdfast.ErrNotHeld)
		}
		require.ErrorIs(s, other.Unlock(s.ctx, "a"), holdfast.ErrNotHeld)
		require.NoError(s, c.ByName().Unlock(ctx, "a"))

		s.requireTry(true, own.TryRLock)
		require.NoError(s, own.RLock(s.ctx, "a"))
		s.requireTry(true, other.TryRLock)
		require.NoError(s, other.RUnlock(s.ctx, "a"))
		require.NoError(s, own.RUnlock(s.ctx, "a"))
		s.requireTry(false, other.TryLock)
		require.NoError(s, own.RUnlock(s.ctx, "a"))
		s.requireTry(true, other.TryLock)
	})
}

func TestLostNameStaysTakenUntilItIsUnlocked(t *testing.T) {
	t.Parallel()
	for _, isRead := range []bool{false, true} {
		play(t, func(s *scene) {
			n := s.client("c").ByName()
			lock, unlock := n.Lock, n.Unlock
			if isRead {
				lock, unlock = n.RLock, n.RUnlock
			}
			require.NoError(s, lock(s.ctx, "a"))
			s.Servers[0].DB().FlushDB()
			time.Sleep(15 * time.Second)
			s.requireTry(false, n.TryLock)
			s.requireTry(false, n.TryRLock)
			second := make(chan error, 1)
			go func() { second <- lock(s.ctx, "a") }()
			time.Sleep(time.Second)
			synctest.Wait()
			require.Empty(s, second)
			other := s.client("other").ByName()
			s.requireTry(true, other.TryLock)
			require.NoError(s, other.Unlock(s.ctx, "a"))

			require.ErrorIs(s, unlock(s.ctx, "a"), holdfast.ErrLost)
			require.NoError(s, <-second)
			s.requireTry(false, other.TryLock)
			require.NoError(s, unlock(s.ctx, "a"))
		})
	}
}
