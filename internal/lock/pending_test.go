package lock

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/hold"
)

// The inner hold is released in time, but the update reaches Redis after both leases have expired.
func TestNestedReleaseThatArrivesAfterTheLeaseIsNoLoss(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		outer, err := s.lock(s.plain).Lock(t.Context(), hold.Lease(100*time.Millisecond))
		require.NoError(t, err)
		inner, err := s.lock(s.plain).Lock(outer.Context(), hold.Lease(100*time.Millisecond))
		require.NoError(t, err)
		time.Sleep(80 * time.Millisecond)
		s.setFault(func(string) error { time.Sleep(40 * time.Millisecond); return nil })
		require.NoError(t, inner.Unlock(t.Context()))
	})
}

func TestReentryIsRetriedIfItsLeaseExpiresBeforeTheReply(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		outer, err := s.lock(s.plain).Lock(t.Context())
		require.NoError(t, err)
		s.setFault(func(string) error {
			s.setFault(nil)
			time.Sleep(2 * time.Second)
			return nil
		})
		inner, err := s.lock(s.plain).Lock(outer.Context(), hold.Lease(time.Second))
		require.NoError(t, err)
		require.NoError(t, inner.Context().Err())
		require.NoError(t, inner.Unlock(t.Context()))
		require.NoError(t, outer.Unlock(t.Context()))
	})
}

// The update that counted the inner hold may have run.
func TestCountIsCorrectedAfterAnUpdateWithoutAReply(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		inner := s.mustLock(t, s.mustLock(t, t.Context()).Context())
		s.setFault(dropCommand)
		time.Sleep(2 * reentrySyncDelay)
		s.setFault(nil)
		require.NoError(t, inner.Unlock(t.Context()))
		time.Sleep(time.Second)
		require.Equal(t, 1, s.lastCount())
	})
}
