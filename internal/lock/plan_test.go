package lock

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/hold"
)

// A command that said 3 has no answer, and then a hold runs out. There are 2, as Redis was told before: but
// it may have 3.
func TestCountIsSentAgainThoughItIsAsBefore(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		outer, err := s.lock(s.plain).Lock(t.Context(), hold.Lease(time.Second))
		require.NoError(t, err)
		middle := s.enter(t, outer.Context())
		time.Sleep(time.Until(outer.ExpiresAt()) - 5*reentrySyncDelay)
		s.setFault(silent)
		s.enter(t, middle.Context())
		time.Sleep(2 * reentrySyncDelay)
		require.Equal(t, 3, s.lastCount())
		s.setFault(nil)
		time.Sleep(time.Second)
		require.Equal(t, 2, s.lastCount())
	})
}
