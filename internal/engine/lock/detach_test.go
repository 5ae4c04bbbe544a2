package lock

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/engine/hold"
)

// The reply arrives at the instant at which the call times out.
func TestDetachAtItsTimeoutReturnsAHandleOrLeavesNothing(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		for range 100 {
			h, err := s.lock(s.plain).Lock(t.Context())
			require.NoError(t, err)
			s.setFault(func(name string) error {
				if name == "transfer" {
					time.Sleep(s.CommandTimeout)
				}
				return nil
			})
			_, err = h.Detach()
			s.setFault(nil)
			time.Sleep(time.Second)
			if err == nil {
				s.holdElsewhere(0)
				continue
			}
			require.ErrorIs(t, err, errs.ErrUncertain)
			require.Empty(t, s.holder())
		}
	})
}

func TestConcurrentDetachAndUnlockDoNotBothSucceed(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		h, err := s.lock(s.plain).Lock(t.Context())
		require.NoError(t, err)
		proceed := make(chan struct{})
		s.setFault(func(string) error { <-proceed; return nil })
		detached := start(func() (hold.Impl, error) {
			_, err := h.Detach()
			return nil, err
		})
		synctest.Wait()
		unlocked := start(func() (hold.Impl, error) { return nil, h.Unlock(t.Context()) })
		synctest.Wait()
		close(proceed)
		a, b := (<-detached).err, (<-unlocked).err
		time.Sleep(time.Second)
		require.False(t, a == nil && b == nil, "both succeeded; the holder is %q", s.holder())
	})
}
