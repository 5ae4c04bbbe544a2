package lock

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/hold"
)

// Redis extended the lease but the reply was lost, so the hold expires locally. Other clients must not have to wait
// for the extension.
func TestExpiryReleasesAKeyThatAnUnconfirmedExtendProlonged(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		h, err := s.lock(s.plain).Lock(t.Context(), hold.Lease(10*time.Second))
		require.NoError(t, err)
		time.Sleep(9 * time.Second)
		s.setHolder(s.holder(), 10*time.Second)
		s.setFault(dropCommand)
		require.ErrorIs(t, h.Extend(t.Context(), 10*time.Second), errs.ErrLost)
		s.setFault(nil)
		time.Sleep(2 * time.Second)
		require.Empty(t, s.holder())
	})
}

func TestExpiryReleasesAKeyThatAReentryProlonged(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		outer, err := s.lock(s.plain).Lock(t.Context(), hold.Lease(40*time.Second))
		require.NoError(t, err)
		time.Sleep(35 * time.Second)
		inner, err := s.lock(s.plain).Lock(outer.Context()) // extends the key to the client's lease
		require.NoError(t, err)
		require.NoError(t, inner.Unlock(t.Context()))
		time.Sleep(6 * time.Second)
		require.Error(t, outer.Context().Err())
		require.Empty(t, s.holder(), "the key outlives the last hold")
	})
}
