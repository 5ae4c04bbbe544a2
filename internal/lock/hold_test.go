package lock

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/hold"
	"github.com/holdfast-go/holdfast/internal/lease"
)

// After a stop of the process the watchdog and the holder see at the same time that the lease
// is over. The holder's first look is right even if the watchdog was first, and hasn't come to
// the context yet.
func TestFirstLookWhileTheWatchdogEndsTheHold(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		h, err := s.lock(s.plain).Lock(t.Context())
		require.NoError(t, err)
		ctx := h.Context()
		h.(*Hold).grant.lease.Close() // the watchdog's first step: it tells nobody
		time.Sleep(s.Lease)
		synctest.Wait()
		require.NoError(t, ctx.(*lease.Context).Context.Err(), "nobody has looked yet")
		require.ErrorIs(t, ctx.Err(), context.Canceled)
		require.ErrorIs(t, context.Cause(ctx), errs.ErrLost)
	})
}

// A release takes the hold out first, and then ends its context. On a busy machine the next one
// may be in before that: who looks at the context learns it all the same.
func TestContextOfAHoldThatIsReleasedAtThisMoment(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		h := s.enter(t, t.Context()).(*Hold)
		ctx, e := h.Context(), h.grant.entry
		require.NoError(t, ctx.Err())
		e.lock()
		e.releaseGrantLocked(time.Now(), h.grant)
		e.effects = effects{} // the releasing goroutine hasn't canceled the context yet
		e.unlock()
		require.ErrorIs(t, ctx.Err(), context.Canceled)
		require.ErrorIs(t, context.Cause(ctx), errs.ErrReleased)
	})
}

func TestExtendOfAHoldThatRunsOutMeanwhile(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		h, err := s.lock(s.plain).Lock(t.Context(), hold.Lease(time.Second))
		require.NoError(t, err)
		s.setFault(silent)
		time.AfterFunc(1200*time.Millisecond, func() { s.setFault(nil) })
		require.ErrorIs(t, h.Extend(t.Context(), time.Minute), errs.ErrLost)
	})
}
