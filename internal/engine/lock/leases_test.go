package lock

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/engine/hold"
)

func TestFixedLeasesOfReadersKeepTheirOrder(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		holds := make(map[time.Duration]hold.Impl)
		for _, minutes := range []time.Duration{3, 1, 5, 2, 4} {
			h, err := s.lock(s.reader).Lock(t.Context(), hold.Lease(minutes*time.Minute))
			require.NoError(t, err)
			holds[minutes] = h
		}
		require.NoError(t, holds[5].Unlock(t.Context()))
		require.Equal(t, 4*time.Minute, s.lastArgs().ReadLease)
		require.NoError(t, holds[1].Extend(t.Context(), 6*time.Minute))
		require.NoError(t, holds[4].Unlock(t.Context()))
		require.Equal(t, 6*time.Minute, s.lastArgs().ReadLease)

		e := s.entry(t)
		e.lock()
		e.expireLocked(time.Now().Add(2 * time.Minute)) // before the watchdog does
		e.unlock()
		require.ErrorIs(t, context.Cause(holds[2].Context()), errs.ErrLost)
		require.NoError(t, holds[3].Context().Err())
		require.NoError(t, holds[1].Context().Err())
	})
}
