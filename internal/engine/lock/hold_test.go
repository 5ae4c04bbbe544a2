package lock

import (
	"cmp"
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/engine/hold"
	"github.com/holdfast-go/holdfast/internal/engine/lease"
)

// After a process pause, the watchdog and the holder notice the expiry at the same time. The holder's first check
// must be right even if the watchdog has closed the lease but not yet canceled the context.
func TestContextReportsExpiryBeforeTheWatchdogCancelsIt(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		h, err := s.lock(s.plain).Lock(t.Context())
		require.NoError(t, err)
		ctx := h.Context()
		h.(*Hold).grant.lease.Close() // the watchdog's first step, which notifies nobody
		synctest.Sleep(s.Lease)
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

// Unlock sets the flag if the hold has a context and somebody waits.
func TestReleasingFlagIsIndependentOfTheGrantState(t *testing.T) {
	runScenarios(t, []scenario{
		{
			name:  "a local grant still needs no command",
			given: "lock a; reply ok; lock b in=a; watch b; lock c",
			steps: []step{
				{"unlock b", "", "claim=owned(w1 r0) grants=[write:active] waiters=[write:blocking:waiting]", "context b: ErrReleased; unlock b: ok"},
			},
		},
		{
			name:  "the flag outlasts the grant, so a second Unlock doesn't report the loss",
			given: "lock a; reply ok; watch a; lock b; sleep 11ms",
			steps: []step{
				{"unlock a", "release #1", "claim=uncertain waiters=[write:blocking:waiting] pending=[release]", "context a: ErrReleased"},
				{"reply not-held", "acquire #2 w1 30s", "claim=none waiters=[write:blocking:waiting]", "loss logged; unlock a: ErrLost"},
				{"unlock a", "", "claim=none waiters=[write:blocking:waiting]", "unlock a: ErrNotHeld"},
			},
		},
	})
}

func TestContextEndsBeforeAHandoff(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		h := s.mustLock(t, t.Context()).(*Hold)
		ctx, g, e := h.Context(), h.grant, h.grant.entry
		next := start(func() (hold.Impl, error) { return s.lock(s.plain).Lock(t.Context()) })
		synctest.Wait()

		var atCancel string
		e.lock()
		cancel := g.cancel
		g.cancel = func(cause error) {
			e.lock()
			atCancel = cmp.Or(atCancel, e.String())
			e.unlock()
			cancel(cause)
		}
		e.unlock()
		require.NoError(t, h.Unlock(t.Context()))
		require.Equal(t, "claim=owned(w1 r0) grants=[write:active] waiters=[write:blocking:waiting]", atCancel)
		require.ErrorIs(t, context.Cause(ctx), errs.ErrReleased)
		require.Equal(t, h.Owner(), (<-next).hold.Owner(), "not a handoff")
	})
}
