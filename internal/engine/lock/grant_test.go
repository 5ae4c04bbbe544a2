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

// An owner re-enters with a fixed lease, and releases its first hold before Redis replies. If the first lease were
// still renewed, it would keep the lock beyond the fixed one.
func TestBorrowedLeaseStopsWhenTheReentryIsConfirmed(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		ctx, cancel := context.WithTimeout(owner.With(t.Context(), owner.Named("7")), time.Hour)
		defer cancel()
		_, err := s.lock(s.plain).Lock(ctx)
		require.NoError(t, err)
		renewed := tableFor(s.Services).snapshot()[0].claim.renewedLease
		proceed := make(chan struct{})
		s.setFault(func(string) error { <-proceed; return nil })
		reentry := start(func() (hold.Impl, error) { return s.lock(s.plain).Lock(ctx, hold.Lease(time.Minute)) })
		synctest.Wait()
		unlocked := start(func() (hold.Impl, error) { return nil, s.lock(s.plain).Unlock(ctx) })
		synctest.Wait()
		close(proceed)
		got := <-reentry
		require.NoError(t, got.err)
		require.NoError(t, (<-unlocked).err)
		require.True(t, renewed.Over())
		require.NoError(t, got.hold.Unlock(ctx))
	})
}

// The server's clock jumps ahead, so the update's deadline cuts the lease short.
func TestShortenedReentryLeaseIsToppedUp(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		outer, err := s.lock(s.plain).Lock(t.Context())
		require.NoError(t, err)
		time.Sleep(10 * time.Second)
		s.setFault(func(string) error {
			s.setFault(nil)
			s.advanceClock(15 * time.Second)
			return nil
		})
		inner, err := s.lock(s.plain).Lock(outer.Context(), hold.Lease(25*time.Second))
		require.NoError(t, err)
		synctest.Wait()
		require.Greater(t, time.Until(inner.ExpiresAt()), 24*time.Second)
		require.NoError(t, inner.Unlock(t.Context()))
		require.NoError(t, outer.Unlock(t.Context()))
	})
}

// Redis must count it however recent it is, and no hold around it could report a loss.
func TestReentryThatOutlivesItsOuterHoldIsConfirmedAtItsRelease(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		outer := s.mustLock(t, t.Context())
		inner := s.mustLock(t, outer.Context())
		require.NoError(t, outer.Unlock(t.Context()))
		require.Equal(t, 1, s.lastCount())
		s.holdElsewhere(time.Minute)
		require.ErrorIs(t, inner.Unlock(t.Context()), errs.ErrLost)
	})
}

func TestEndedGrantIsHandledByItsPreviousState(t *testing.T) {
	runScenarios(t, []scenario{
		{
			name:  "the release of a short re-entry sends no command",
			given: "lock a; reply ok",
			steps: []step{
				{"lock b in=a", "", "claim=owned(w1 r0) grants=[write:active write:active]", "lock b: ok"},
				{"unlock b", "", "claim=owned(w1 r0) grants=[write:active]", "unlock b: ok"},
			},
		},
		{
			name:  "the lower count after a long re-entry is put off like the higher one",
			given: "lock a; reply ok; lock b in=a",
			steps: []step{
				{"sleep 10ms", "update #1 w2 30s", "claim=owned(w1 r0) grants=[write:active write:active]", ""},
				{"reply ok", "", "claim=owned(w2 r0) grants=[write:active write:active]", ""},
				{"unlock b", "", "claim=owned(w2 r0) grants=[write:active]", "unlock b: ok"},
				{"sleep 10ms", "update #1 w1 30s", "claim=owned(w2 r0) grants=[write:active]", ""},
				{"reply ok", "", "claim=owned(w1 r0) grants=[write:active]", ""},
			},
		},
		{
			name:  "the loss of a pending grant isn't logged, and its waiter acquires instead",
			given: "lock a; reply ok",
			steps: []step{
				{"lock b in=a lease=1m", "update #1 w2 1m0s replicated", "claim=owned(w1 r0) grants=[write:active write:pending] pending=[reenter]", ""},
				{"reply not-held", "acquire #3 w1 1m0s", "claim=none waiters=[write:blocking:waiting]", "loss logged"},
				{"reply ok", "", "claim=owned(w1 r0) grants=[write:active]", "lock b: ok"},
			},
		},
	})
}
