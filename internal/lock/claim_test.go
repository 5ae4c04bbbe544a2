package lock

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/hold"
)

// Redis has made a lease longer, but the answer is lost, and the hold runs out here: nobody is to
// wait for the rest.
func TestLostAnswerToAnExtendBeforeTheEnd(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		h, err := s.lock(s.plain).Lock(t.Context(), hold.Lease(10*time.Second))
		require.NoError(t, err)
		time.Sleep(9 * time.Second)
		s.mu.Lock()
		s.ends = time.Now().Add(10 * time.Second)
		s.mu.Unlock()
		s.setFault(silent)
		require.ErrorIs(t, h.Extend(t.Context(), 10*time.Second), errs.ErrLost)
		s.setFault(nil)
		time.Sleep(2 * time.Second)
		require.Empty(t, s.present())
	})
}

// A hold with a lease of its own runs out, behind a shorter visit of its owner that made the key last
// longer. Nobody has the name then: it is free for other clients.
func TestFixedLeaseRunsOutAfterAVisitThatMadeTheKeyLastLonger(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		outer, err := s.lock(s.plain).Lock(t.Context(), hold.Lease(40*time.Second))
		require.NoError(t, err)
		time.Sleep(35 * time.Second)
		inner, err := s.lock(s.plain).Lock(outer.Context()) // renewed: for 30 s
		require.NoError(t, err)
		require.NoError(t, inner.Unlock(t.Context()))
		time.Sleep(6 * time.Second)
		require.Error(t, outer.Context().Err())
		require.Empty(t, s.present(), "nobody has it, and it stays taken")
	})
}
