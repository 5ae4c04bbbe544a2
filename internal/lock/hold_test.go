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

// After a process pause, the watchdog and the holder notice the expiry at the same time. The holder's first check
// must be right even if the watchdog has closed the lease but not yet canceled the context.
func TestContextReportsExpiryBeforeTheWatchdogCancelsIt(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		h, err := s.lock(s.plain).Lock(t.Context())
		require.NoError(t, err)
		ctx := h.Context()
		h.(*Hold).grant.lease.Close() // the watchdog's first step, which notifies nobody
		time.Sleep(s.Lease)
		synctest.Wait()
		require.NoError(t, ctx.(*lease.Context).Context.Err(), "canceled before the first check")
		require.ErrorIs(t, ctx.Err(), context.Canceled)
		require.ErrorIs(t, context.Cause(ctx), errs.ErrLost)
	})
}

// A release ends the grant first and cancels its context afterwards. On a busy machine the next holder may start in
// between.
func TestContextReportsReleaseBeforeItIsCanceled(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		h := s.mustLock(t, t.Context()).(*Hold)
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

func TestExtendReturnsErrLostIfTheLeaseExpiresMeanwhile(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		h, err := s.lock(s.plain).Lock(t.Context(), hold.Lease(time.Second))
		require.NoError(t, err)
		s.setFault(dropCommand)
		time.AfterFunc(1200*time.Millisecond, func() { s.setFault(nil) })
		require.ErrorIs(t, h.Extend(t.Context(), time.Minute), errs.ErrLost)
	})
}
