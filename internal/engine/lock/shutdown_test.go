package lock

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/engine/hold"
)

// Another command is in flight when the client closes, so the release hasn't been sent yet.
func TestUnlockInProgressCompletesAfterClose(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		h, err := s.lock(s.plain).Lock(t.Context())
		require.NoError(t, err)
		s.setFault(delayCommand)
		extended := start(func() (hold.Impl, error) { return nil, h.Extend(t.Context(), time.Minute) })
		synctest.Wait()
		released := start(func() (hold.Impl, error) { return nil, h.Unlock(t.Context()) })
		synctest.Wait()
		s.close()
		require.NoError(t, (<-released).err)
		<-extended
		require.Empty(t, s.holder())
	})
}

// Close leaves holds to expire, because their work may continue for a moment. The second reader has the same holder
// ID, so releasing its unused grant would release the first reader too.
func TestReplyAfterCloseDoesNotReleaseAbandonedHolds(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		_, err := s.lock(s.reader).Lock(t.Context())
		require.NoError(t, err)
		var released atomic.Bool
		s.setFault(func(name string) error {
			released.Store(released.Load() || name == "release")
			return delayCommand(name)
		})
		ctx, cancel := context.WithCancel(t.Context())
		other := start(func() (hold.Impl, error) { return s.lock(s.reader).Lock(ctx) })
		synctest.Wait()
		s.close()
		time.Sleep(time.Second)
		require.False(t, released.Load())
		cancel()
		require.Error(t, (<-other).err)
	})
}
