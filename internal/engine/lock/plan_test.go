package lock

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/engine/hold"
)

// Redis confirmed a count of 2, an update to 3 gets no reply, and then one hold expires. Redis may have 3.
func TestUnchangedCountIsSentAgainAfterAnUpdateWithoutAReply(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		outer, err := s.lock(s.plain).Lock(t.Context(), hold.Lease(time.Second))
		require.NoError(t, err)
		middle := s.mustLock(t, outer.Context())
		time.Sleep(time.Until(outer.ExpiresAt()) - 5*reentrySyncDelay)
		s.setFault(dropCommand)
		s.mustLock(t, middle.Context())
		time.Sleep(2 * reentrySyncDelay)
		require.Equal(t, 3, s.lastCount())
		s.setFault(nil)
		time.Sleep(time.Second)
		require.Equal(t, 2, s.lastCount())
	})
}
