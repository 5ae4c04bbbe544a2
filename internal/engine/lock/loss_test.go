package lock

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/engine/hold"
	"github.com/holdfast-go/holdfast/internal/engine/owner"
)

// An owner re-enters while Redis is unresponsive, and its lease expires meanwhile.
func TestReentryBecomesAnAcquireWhenTheOuterLeaseExpires(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		ctx, cancel := context.WithTimeout(owner.With(t.Context(), owner.Named("7")), time.Hour)
		defer cancel()
		_, err := s.lock(s.plain).Lock(ctx)
		require.NoError(t, err)
		s.setFault(dropCommand)
		reentry := start(func() (hold.Impl, error) { return s.lock(s.plain).Lock(ctx, hold.Lease(time.Minute)) })
		time.Sleep(2 * s.Lease)
		s.setFault(nil)
		got := <-reentry
		require.NoError(t, got.err)
		require.NoError(t, got.hold.Unlock(ctx))
	})
}

// The watchdog's report of a lost lease is delayed until the lock has been released and acquired again.
func TestDelayedLossReportDoesNotEndALaterHold(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		first, err := s.lock(s.plain).Lock(t.Context())
		require.NoError(t, err)
		earlier := tableFor(s.Services).snapshot()[0].claim.renewedLease
		require.NoError(t, first.Unlock(t.Context()))
		next, err := s.lock(s.plain).Lock(t.Context())
		require.NoError(t, err)
		earlier.LeaseEnded(&earlier.Lease, errs.ErrLost)
		require.NoError(t, next.Context().Err())
		require.NoError(t, next.Unlock(t.Context()))
	})
}

// The watchdog doesn't report a lease that a caller has closed, so nothing else would wake the waiters.
func TestExpiryFoundByACallerWakesTheSender(t *testing.T) {
	s := newHoldTree(t, "a write")
	e := s.entry
	e.sending, e.active.wake = true, make(chan struct{}, 1)
	e.expireLocked(time.Now().Add(time.Hour))
	require.Zero(t, e.grants.len())
	require.Len(t, e.active.wake, 1, "the sender wasn't woken")
}

// Ending a grant raises the reservation, so the loss must drop it afterwards.
func TestLossDropsTheReservation(t *testing.T) {
	runScenarios(t, []scenario{
		{
			name:  "the cleanup reserves nothing",
			given: "lock a minhold=10s; reply ok; extend a lease=1m; reply timeout",
			steps: []step{
				{"reply not-held", "release #1", "claim=uncertain", "extend a: ErrLost; loss logged"},
			},
		},
	})
}
