package lock

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/hold"
)

// Nobody keeps the caller out but the silence of Redis.
func TestEnteringAgainWhileRedisIsSilent(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		h, err := s.lock(s.plain).Lock(t.Context())
		require.NoError(t, err)
		s.setFault(silent)
		_, err = s.lock(s.plain).TryLock(h.Context(), hold.Lease(time.Minute))
		require.ErrorIs(t, err, errs.ErrUnavailable)
		require.NotErrorIs(t, err, errs.ErrNotAcquired)
	})
}

// The name was released, and then Redis fell silent: nobody has said that it is taken.
func TestSilenceAfterARelease(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		h, err := s.lock(s.plain).Lock(t.Context())
		require.NoError(t, err)
		waits := start(func() (hold.Impl, error) { return s.lock(s.plain).TryLock(t.Context(), hold.Wait(2*time.Second)) })
		time.Sleep(time.Second)
		s.setFault(hang("take"))
		require.NoError(t, h.Unlock(t.Context()))
		got := <-waits
		require.ErrorIs(t, got.err, errs.ErrUnavailable)
		require.NotErrorIs(t, got.err, errs.ErrNotAcquired)
	})
}

// Somebody else of this client waits already, and Redis isn't asked again for a while.
func TestSecondWaiterIsToldThatTheNameIsTaken(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		s.take(time.Hour)
		ctx, cancel := context.WithCancel(t.Context())
		first := start(func() (hold.Impl, error) { return s.lock(s.plain).Lock(ctx) })
		time.Sleep(5 * time.Second)
		_, err := s.lock(s.plain).TryLock(t.Context(), hold.Wait(time.Second))
		require.ErrorIs(t, err, errs.ErrNotAcquired)
		cancel()
		require.ErrorIs(t, (<-first).err, context.Canceled)
	})
}
