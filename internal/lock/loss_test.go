package lock

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/hold"
	"github.com/holdfast-go/holdfast/internal/owner"
	"github.com/holdfast-go/holdfast/watchdog"
)

// An owner enters again while Redis is silent, and its lease runs out meanwhile. The second call
// waits for the name like all others then.
func TestOwnerWhoseLeaseRunsOutWhileItEntersAgain(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		ctx, cancel := context.WithTimeout(owner.With(t.Context(), owner.Named("7")), time.Hour)
		defer cancel()
		_, err := s.lock(s.plain).Lock(ctx)
		require.NoError(t, err)
		s.setFault(silent)
		again := start(func() (hold.Impl, error) { return s.lock(s.plain).Lock(ctx, hold.Lease(time.Minute)) })
		time.Sleep(2 * s.Lease)
		s.setFault(nil)
		got := <-again
		require.NoError(t, got.err)
		require.NoError(t, got.hold.Unlock(ctx))
	})
}

// The watchdog learns that a lease is lost, and is held up on its way to the name. Meanwhile the
// name was released, and taken again.
func TestLossOfAnEarlierHoldComesLate(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		first, err := s.lock(s.plain).Lock(t.Context())
		require.NoError(t, err)
		n := tableFor(s.Services).snapshot()[0]
		earlier := n.claim.renewedLease
		require.NoError(t, first.Unlock(t.Context()))
		next, err := s.lock(s.plain).Lock(t.Context())
		require.NoError(t, err)
		tableFor(s.Services).snapshot()[0].LeaseEnded(earlier, errs.ErrLost)
		require.NoError(t, next.Context().Err())
		require.NoError(t, next.Unlock(t.Context()))
	})
}

// The lease of a hold is over, and whoever calls next sees it before the watchdog does: those
// who wait for the hold have to be told.
func TestWaitersHearOfAnEndThatACallerSawFirst(t *testing.T) {
	s := tell(t, "a write")
	e, l := s.entry, &watchdog.Lease{}
	l.Extend(time.Now().Add(-time.Minute), time.Second)
	s.holds["a"].lease = l
	e.sending, e.active.wake = true, make(chan struct{}, 1)
	e.expireLocked(time.Now())
	require.Empty(t, e.grants)
	require.Len(t, e.active.wake, 1, "the sender wasn't woken")
}
