package lock

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/engine/hold"
	"github.com/holdfast-go/holdfast/internal/engine/lease"
)

// requireMargin checks that a waiter acquires exactly one safety margin after the context of an expiring hold ends.
func requireMargin(t *testing.T, expiring hold.Impl, d time.Duration, waiter func() (hold.Impl, error)) {
	t.Helper()
	got := start(waiter)
	<-expiring.Context().Done()
	ended := time.Now()
	require.NoError(t, (<-got).err)
	require.Equal(t, lease.Margin(d), time.Since(ended))
}

func TestLocalWaiterWaitsForTheMarginOfAFixedLease(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		h, err := s.lock(s.plain).Lock(t.Context(), hold.Lease(2*time.Second))
		require.NoError(t, err)
		requireMargin(t, h, 2*time.Second, func() (hold.Impl, error) { return s.lock(s.plain).Lock(t.Context()) })
	})
}

func TestLocalWaiterWaitsForTheMarginOfALeaseThatWasNotRenewed(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		h := s.mustLock(t, t.Context())
		requireMargin(t, h, s.Lease, func() (hold.Impl, error) { return s.lock(s.plain).Lock(t.Context()) })
	})
}

func TestSiblingWaitsForTheMarginOfANestedHold(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		outer := s.mustLock(t, t.Context())
		inner, err := s.lock(s.plain).Lock(outer.Context(), hold.Lease(2*time.Second))
		require.NoError(t, err)
		requireMargin(t, inner, 2*time.Second, func() (hold.Impl, error) { return s.lock(s.plain).Lock(outer.Context()) })
	})
}

func TestTryLockWithinTheMarginIsBusy(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		h, err := s.lock(s.plain).Lock(t.Context(), hold.Lease(2*time.Second))
		require.NoError(t, err)
		<-h.Context().Done()
		_, err = s.lock(s.plain).TryLock(t.Context())
		var busy *errs.NotAcquiredError
		require.ErrorAs(t, err, &busy)
		require.Equal(t, lease.Margin(2*time.Second), busy.Remaining)
	})
}

// The last live hold is released within the margin of an expired one. Other clients still have to wait.
func TestReleaseDoesNotCutTheMarginOfAnotherHoldShort(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		outer := s.mustLock(t, t.Context())
		inner, err := s.lock(s.plain).Lock(outer.Context(), hold.Lease(2*time.Second))
		require.NoError(t, err)
		<-inner.Context().Done()
		ended := time.Now()
		require.NoError(t, outer.Unlock(context.Background()))
		require.Equal(t, ended, time.Now(), "Unlock waited")

		isHeld := func() bool {
			synctest.Wait()
			return s.holder() != ""
		}
		time.Sleep(lease.Margin(2*time.Second) - time.Nanosecond)
		require.True(t, isHeld())
		time.Sleep(time.Nanosecond)
		require.False(t, isHeld())
	})
}

// Otherwise the last Unlock would return before the lock is free, and Close would leave it held for a whole lease.
func TestUnlockOfAnExpiredHoldEndsItsMargin(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		outer := s.mustLock(t, t.Context())
		inner, err := s.lock(s.plain).Lock(outer.Context(), hold.Lease(2*time.Second))
		require.NoError(t, err)
		<-inner.Context().Done()
		require.ErrorIs(t, inner.Unlock(t.Context()), errs.ErrLost)
		require.NoError(t, outer.Unlock(t.Context()))
		require.Empty(t, s.holder())
	})
}
