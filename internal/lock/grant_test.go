package lock

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/hold"
	"github.com/holdfast-go/holdfast/internal/owner"
)

// An owner enters again for a minute, and releases its first hold before Redis has answered. Nobody
// stands on the lease of that one any more: renewed, it would keep the name after the minute.
func TestLeaseOfWhoLeftWhileItsOwnerEnteredAgain(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		ctx, cancel := context.WithTimeout(owner.With(t.Context(), owner.Named("7")), time.Hour)
		defer cancel()
		_, err := s.lock(s.plain).Lock(ctx)
		require.NoError(t, err)
		renewed := tableFor(s.Services).snapshot()[0].claim.renewedLease
		answer := make(chan struct{})
		s.setFault(func(string) error { <-answer; return nil })
		again := start(func() (hold.Impl, error) { return s.lock(s.plain).Lock(ctx, hold.Lease(time.Minute)) })
		synctest.Wait()
		unlocked := start(func() (hold.Impl, error) { return nil, s.lock(s.plain).Unlock(ctx) })
		synctest.Wait()
		close(answer)
		got := <-again
		require.NoError(t, got.err)
		require.NoError(t, (<-unlocked).err)
		require.True(t, renewed.Over())
		require.NoError(t, got.hold.Unlock(ctx))
	})
}

// The server's clock has jumped ahead, so a request that gives the name a longer lease has ended
// when it arrives, and the name keeps the one it had. Who has entered with it gets its whole lease.
func TestWholeLeaseOfWhoEntersAgainAfterTheClockJumped(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		outer, err := s.lock(s.plain).Lock(t.Context())
		require.NoError(t, err)
		time.Sleep(10 * time.Second)
		s.setFault(func(string) error {
			s.setFault(nil)
			s.mu.Lock()
			s.calls[len(s.calls)-1].Lease = 0
			s.mu.Unlock()
			return nil
		})
		again, err := s.lock(s.plain).Lock(outer.Context(), hold.Lease(25*time.Second))
		require.NoError(t, err)
		synctest.Wait()
		require.Greater(t, time.Until(again.ExpiresAt()), 24*time.Second)
		require.NoError(t, again.Unlock(t.Context()))
		require.NoError(t, outer.Unlock(t.Context()))
	})
}

// An inner hold that outlives the outer one has the name alone: it counts, however young it is, and its
// Unlock needs Redis' word.
func TestTheOnlyHoldCounts(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		outer := s.enter(t, t.Context())
		inner := s.enter(t, outer.Context())
		require.NoError(t, outer.Unlock(t.Context()))
		require.Equal(t, 1, s.lastCount())
		s.take(time.Minute)
		require.ErrorIs(t, inner.Unlock(t.Context()), errs.ErrLost)
	})
}
