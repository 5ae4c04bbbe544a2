package lock

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/hold"
)

// Each inner hold has its own 10 ms: one that began just before those of another are over isn't
// told to Redis for that, and one that stays is told in time.
func TestOnlyAnInnerHoldThatStaysIsTold(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		l := s.lock(s.plain)
		outer, err := l.Lock(t.Context())
		require.NoError(t, err)
		before := s.sent()
		for range 100 {
			inner, err := l.Lock(outer.Context())
			require.NoError(t, err)
			time.Sleep(700 * time.Microsecond)
			require.NoError(t, inner.Unlock(t.Context()))
		}
		require.Equal(t, before, s.sent())

		stays, err := l.Lock(outer.Context())
		require.NoError(t, err)
		time.Sleep(reentrySyncDelay - time.Microsecond)
		_, err = l.Lock(stays.Context()) // a younger one doesn't put it off
		require.NoError(t, err)
		require.Equal(t, before, s.sent())
		time.Sleep(time.Microsecond)
		synctest.Wait()
		require.Equal(t, before+1, s.sent())
		require.Equal(t, 2, s.lastCount())
		time.Sleep(reentrySyncDelay)
		synctest.Wait()
		require.Equal(t, 3, s.lastCount())
	})
}

// enter takes the plain lock.
func (s *fakeRedis) enter(t testing.TB, ctx context.Context) hold.Impl {
	t.Helper()
	h, err := s.lock(s.plain).Lock(ctx)
	require.NoError(t, err)
	return h
}

// Handler, service and repository each lock the order.
func TestShortHoldsInsideEachOtherCostNothing(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		outer := s.enter(t, t.Context())
		before := s.sent()
		middle := s.enter(t, outer.Context())
		require.NoError(t, s.enter(t, middle.Context()).Unlock(t.Context()))
		require.NoError(t, middle.Unlock(t.Context()))
		time.Sleep(time.Second)
		require.Equal(t, before, s.sent())
	})
}

// Siblings pay neither for their time in line, nor for one before them that has stayed.
func TestShortHoldsOfSiblingsCostNothing(t *testing.T) {
	for first, commands := range map[time.Duration]int{time.Millisecond: 0, 2 * reentrySyncDelay: 2} {
		runInBubble(t, func(t *testing.T, s *fakeRedis) {
			outer := s.enter(t, t.Context())
			before := s.sent()
			ahead := s.enter(t, outer.Context())
			var siblings errgroup.Group
			for range 100 {
				siblings.Go(func() error {
					h, err := s.lock(s.plain).Lock(outer.Context())
					if err != nil {
						return err
					}
					time.Sleep(700 * time.Microsecond)
					return h.Unlock(t.Context())
				})
			}
			time.Sleep(first)
			require.NoError(t, ahead.Unlock(t.Context()))
			require.NoError(t, siblings.Wait())
			require.Equal(t, commands, s.sent()-before)
		})
	}
}

// The command that tells of an inner hold has no answer, and may have run.
func TestCountFallsAfterAKeepWithoutAnAnswer(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		inner := s.enter(t, s.enter(t, t.Context()).Context())
		s.setFault(silent)
		time.Sleep(2 * reentrySyncDelay)
		s.setFault(nil)
		require.NoError(t, inner.Unlock(t.Context()))
		time.Sleep(time.Second)
		require.Equal(t, 1, s.lastCount())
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

// lastCount is the number of holds in the latest command.
func (s *fakeRedis) lastCount() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.calls[len(s.calls)-1].Writes
}
