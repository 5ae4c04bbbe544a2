package primitives

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
)

// A latch that is set again immediately releases the waiters of the previous round, and blocks later ones.
func TestWaitersOfThePreviousRoundReturn(t *testing.T) {
	playPermits(t, func(s scene) {
		near, far := s.Connect().Latch(name), s.Client(s.Dial(0, 10*bubble.RoundTrip)).Latch(name)
		require.NoError(s, bubble.ErrOf(near.TrySetCount(s.Ctx, 1)))
		for range 3 {
			first, second := blocked(s.Ctx, s, far.Await), blocked(s.Ctx, s, far.Await)
			start := time.Now()
			require.NoError(s, near.CountDown(s.Ctx))
			require.NoError(s, bubble.ErrOf(near.TrySetCount(s.Ctx, 1)))
			require.Empty(s, first, "the next round has begun before its check")
			require.NoError(s, <-first)
			require.NoError(s, <-second)
			s.RequireElapsed(start, 0, 16+10*connecting, "the waiters returned")
			require.ErrorIs(s, far.TryAwait(s.Ctx), holdfast.ErrNotAcquired)
		}
	})
}

func TestDeletedLatchOpens(t *testing.T) {
	playPermits(t, func(s scene) {
		l, other := s.Connect().Latch(name), s.Connect().Latch(name)
		require.NoError(s, bubble.ErrOf(other.TrySetCount(s.Ctx, 7)))
		done := blocked(s.Ctx, s, l.Await)
		start := time.Now()
		require.NoError(s, bubble.ErrOf(other.Delete(s.Ctx)))
		require.NoError(s, <-done)
		s.RequireElapsed(start, 0, 2, "Delete woke the waiter")

		require.NoError(s, bubble.ErrOf(other.TrySetCount(s.Ctx, 7)))
		time.Sleep(settle)
		start = time.Now()
		done = blocked(s.Ctx, s, l.Await)
		require.NoError(s, s.Admin.Del(s.Ctx, name).Err())
		require.NoError(s, <-done)
		s.RequireElapsed(start, poll, 4, "the waiter noticed the missing key")
	})
}

func TestWaiterReportsALostLatch(t *testing.T) {
	playPermits(t, func(s scene) {
		l := s.Connect().Latch(name)
		require.NoError(s, bubble.ErrOf(l.TrySetCount(s.Ctx, 3)))
		done := blocked(s.Context(), s, l.Await)
		time.Sleep(time.Hour)
		s.Servers[0].DB().FlushDB()
		require.ErrorIs(s, <-done, holdfast.ErrLost)
		require.NoError(s, l.Await(s.Context()), "a latch that was never set is open")
	})
}

func TestLatchOpensAlthoughItsHelperKeyWasEvicted(t *testing.T) {
	playPermits(t, func(s scene) {
		l := s.Connect().Latch(name)
		for _, open := range []func() error{
			func() error { return l.CountDown(s.Ctx) },
			func() error { return bubble.ErrOf(l.Delete(s.Ctx)) },
		} {
			require.NoError(s, bubble.ErrOf(l.TrySetCount(s.Ctx, 1)))
			done := blocked(s.Ctx, s, l.Await)
			helpers := bubble.Val(s, s.Admin.Keys(s.Ctx, "*opened*"))
			require.EqualValues(s, 1, bubble.Val(s, s.Admin.Del(s.Ctx, helpers...)))
			require.NoError(s, open())
			require.NoError(s, <-done)
		}
	})
}

func TestWaiterThatWasCutOffUntilTheHelperKeyExpiredReportsNoLoss(t *testing.T) {
	playPermits(t, func(s scene) {
		waiter, l := s.Connect(), s.Connect().Latch(name)
		require.NoError(s, bubble.ErrOf(l.TrySetCount(s.Ctx, 1)))
		done := blocked(s.Context(), s, waiter.Latch(name).Await)
		cutOff(s, process{waiter})
		require.NoError(s, l.CountDown(s.Ctx))
		time.Sleep(5 * time.Minute)
		s.Link(waiter).Refuse(false)
		require.NoError(s, <-done)
	})
}
