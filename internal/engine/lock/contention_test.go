package lock

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/engine/hold"
	"github.com/holdfast-go/holdfast/internal/engine/owner"
)

func TestHandoffFromANestedHoldReportsALoss(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		outer, err := s.lock(s.plain).Lock(t.Context())
		require.NoError(t, err)
		inner, err := s.lock(s.plain).Lock(outer.Context())
		require.NoError(t, err)
		require.NoError(t, outer.Unlock(t.Context()))
		next := start(func() (hold.Impl, error) { return s.lock(s.plain).Lock(context.Background()) })
		synctest.Wait()
		s.holdElsewhere(time.Second) // the hold is lost
		require.ErrorIs(t, inner.Unlock(t.Context()), errs.ErrNotHeld)
		h := (<-next).hold
		_ = h.Unlock(t.Context())
	})
}

func TestHandoffLastsForOneTimeSlice(t *testing.T) {
	runScenarios(t, []scenario{
		{
			name:  "within the slice the next waiter needs no acquire",
			given: "lock a; reply ok; lock b; sleep 10ms",
			steps: []step{
				{"unlock a", "update #1 w1 30s", "claim=owned(w1 r0) grants=[write:active] pending=[release]", "lock b: ok"},
				{"reply ok", "", "claim=owned(w1 r0) grants=[write:active]", "unlock a: ok"},
			},
		},
		{
			name:  "after the slice the lock is released first",
			given: "lock a; reply ok; lock b; sleep 11ms",
			steps: []step{
				{"unlock a", "release #1", "claim=uncertain waiters=[write:blocking:waiting] pending=[release]", ""},
				{"reply ok", "acquire #2 w1 30s", "claim=none waiters=[write:blocking:waiting]", "unlock a: ok"},
			},
		},
	})
}

func TestHolderIDOfAnExplicitOwnerIsNotHandedOff(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		outer, err := s.lock(s.plain).Lock(owner.With(t.Context(), owner.Named("7")))
		require.NoError(t, err)
		inner, err := s.lock(s.plain).Lock(outer.Context())
		require.NoError(t, err)
		next := start(func() (hold.Impl, error) { return s.lock(s.plain).Lock(t.Context()) })
		synctest.Wait()
		require.NoError(t, outer.Unlock(t.Context()))
		require.NoError(t, inner.Unlock(t.Context()))
		got := <-next
		require.NoError(t, got.err)
		require.NotEqual(t, outer.Owner(), got.hold.Owner())
	})
}
