package lock

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/hold"
)

// A hold and one inside it have the same short lease. The inner one is released in time, but Redis
// hears of it when both have run out: that is no loss, as it isn't for a hold that is alone.
func TestReleaseThatArrivesAfterTheLease(t *testing.T) {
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

// An owner enters again for a short time, and Redis answers when that is over. It asks once more,
// instead of getting a hold that has ended.
func TestEnteringAgainWhenTheAnswerComesTooLate(t *testing.T) {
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

// The command that tells of an inner hold has no answer, and may have run.
func TestCountFallsAfterAKeepWithoutAnAnswer(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		inner := s.enter(t, s.enter(t, t.Context()).Context())
		s.setFault(silent)
		time.Sleep(2 * reentrySyncDelay)
		s.setFault(nil)
		require.NoError(t, inner.Unlock(t.Context()))
		time.Sleep(time.Second)
		require.Equal(t, 1, s.lastCount())
	})
}
