package lock

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/hold"
)

// This client was never refused, and so doesn't listen. Others do: they have their turn, too.
func TestOthersHaveTheirTurnBeforeWhoNeverWaited(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		h, err := s.lock(s.plain).Lock(t.Context())
		require.NoError(t, err)
		next := start(func() (hold.Impl, error) { return s.lock(s.plain).Lock(t.Context()) })
		time.Sleep(time.Second)
		freed := time.Now()
		require.NoError(t, h.Unlock(t.Context()))
		got := <-next
		require.NoError(t, got.err)
		require.GreaterOrEqual(t, time.Since(freed), yieldTime)
		require.NoError(t, got.hold.Unlock(t.Context()))
	})
}

// Three other clients want a name: the one that had its turn asks again when the third of them has
// released it, and sooner only if nobody takes it.
func TestOtherClientsHaveTheirTurnFirst(t *testing.T) {
	c, now := contention{sub: newSilent(), subscribed: true}, time.Now()
	delayAfterWakeup := func() time.Duration {
		c.onWakeup(now)
		return max(c.nextAttempt.Sub(now), 0)
	}
	const subscribers = 4 // including this client
	c.onReleased(now, subscribers)
	now = now.Add(handoffSlice)
	require.Equal(t, handoffSlice+yieldTime, delayAfterWakeup())
	require.Equal(t, handoffSlice+yieldTime, delayAfterWakeup())
	require.Zero(t, delayAfterWakeup())

	c.onReleased(now, subscribers)
	c.onReleased(now, 1) // the others have gone
	now = now.Add(handoffSlice)
	require.Zero(t, delayAfterWakeup())
}

// The same, and the name was lost: the release of the inner hold, the last one of its owner, is told so.
func TestLossIsToldAtAReleaseFromInsideThatHandsOn(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		outer, err := s.lock(s.plain).Lock(t.Context())
		require.NoError(t, err)
		inner, err := s.lock(s.plain).Lock(outer.Context())
		require.NoError(t, err)
		require.NoError(t, outer.Unlock(t.Context()))
		next := start(func() (hold.Impl, error) { return s.lock(s.plain).Lock(context.Background()) })
		synctest.Wait()
		s.take(time.Second) // the key is another client's
		require.ErrorIs(t, inner.Unlock(t.Context()), errs.ErrNotHeld)
		h := (<-next).hold
		_ = h.Unlock(t.Context())
	})
}
