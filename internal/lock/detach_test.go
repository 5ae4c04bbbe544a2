package lock

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/hold"
)

// The answer to a detach comes at the very moment at which its caller gives up. Either the caller
// gets the handle, or nothing is left of the hold.
func TestDetachAnsweredAtTheLastMoment(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		for range 100 {
			h, err := s.lock(s.plain).Lock(t.Context())
			require.NoError(t, err)
			s.setFault(func(what string) error {
				if what == "pass" {
					time.Sleep(s.CommandTimeout)
				}
				return nil
			})
			_, err = h.Detach()
			s.setFault(nil)
			time.Sleep(time.Second)
			if err == nil {
				s.take(0)
				continue
			}
			require.ErrorIs(t, err, errs.ErrUncertain)
			s.mu.Lock()
			holder := s.holder
			s.mu.Unlock()
			require.Empty(t, holder)
		}
	})
}

// Two goroutines have one hold. One detaches it while the other unlocks: one of them comes too late.
func TestUnlockWhileAHoldIsDetached(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		h, err := s.lock(s.plain).Lock(t.Context())
		require.NoError(t, err)
		answer := make(chan struct{})
		s.setFault(func(string) error { <-answer; return nil })
		detached := start(func() (hold.Impl, error) {
			_, err := h.Detach()
			return nil, err
		})
		synctest.Wait()
		unlocked := start(func() (hold.Impl, error) { return nil, h.Unlock(t.Context()) })
		synctest.Wait()
		close(answer)
		a, b := (<-detached).err, (<-unlocked).err
		time.Sleep(time.Second)
		require.False(t, a == nil && b == nil, "both, and it is held by %q", s.present())
	})
}
