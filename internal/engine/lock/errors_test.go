package lock

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/engine/hold"
)

func TestReentryWithoutAReplyIsUnavailableNotBusy(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		h, err := s.lock(s.plain).Lock(t.Context())
		require.NoError(t, err)
		s.setFault(dropCommand)
		_, err = s.lock(s.plain).TryLock(h.Context(), hold.Lease(time.Minute))
		require.ErrorIs(t, err, errs.ErrUnavailable)
		require.NotErrorIs(t, err, errs.ErrNotAcquired)
	})
}

// The local holder has released, and Redis never replied that the lock is busy.
func TestTimeoutAfterALocalReleaseIsUnavailableNotBusy(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		h, err := s.lock(s.plain).Lock(t.Context())
		require.NoError(t, err)
		waiting := start(func() (hold.Impl, error) { return s.lock(s.plain).TryLock(t.Context(), hold.Wait(2*time.Second)) })
		time.Sleep(time.Second)
		s.setFault(hangOn("acquire"))
		require.NoError(t, h.Unlock(t.Context()))
		got := <-waiting
		require.ErrorIs(t, got.err, errs.ErrUnavailable)
		require.NotErrorIs(t, got.err, errs.ErrNotAcquired)
	})
}

// The first waiter's next attempt isn't due before the second waiter times out.
func TestSecondWaiterTimesOutWithErrNotAcquired(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		s.holdElsewhere(time.Hour)
		ctx, cancel := context.WithCancel(t.Context())
		first := start(func() (hold.Impl, error) { return s.lock(s.plain).Lock(ctx) })
		time.Sleep(5 * time.Second)
		_, err := s.lock(s.plain).TryLock(t.Context(), hold.Wait(time.Second))
		require.ErrorIs(t, err, errs.ErrNotAcquired)
		cancel()
		require.ErrorIs(t, (<-first).err, context.Canceled)
	})
}
