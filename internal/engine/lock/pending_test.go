package lock

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/engine/hold"
)

// The inner hold is released in time, but the update reaches Redis after both leases have expired.
func TestNestedReleaseThatArrivesAfterTheLeaseIsNoLoss(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		outer, err := s.lock(s.plain).Lock(t.Context(), hold.Lease(100*time.Millisecond))
		require.NoError(t, err)
		inner, err := s.lock(s.plain).Lock(outer.Context(), hold.Lease(100*time.Millisecond))
		require.NoError(t, err)
		time.Sleep(80 * time.Millisecond)
		s.setFault(func(string) error { time.Sleep(40 * time.Millisecond); return nil })
		require.NoError(t, inner.Unlock(t.Context()))
	})
}

func TestReentryIsRetriedIfItsLeaseExpiresBeforeTheReply(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		outer, err := s.lock(s.plain).Lock(t.Context())
		require.NoError(t, err)
		s.setFault(func(string) error {
			s.setFault(nil)
			time.Sleep(2 * time.Second)
			return nil
		})
		inner, err := s.lock(s.plain).Lock(outer.Context(), hold.Lease(time.Second))
		require.NoError(t, err)
		require.NoError(t, inner.Context().Err())
		require.NoError(t, inner.Unlock(t.Context()))
		require.NoError(t, outer.Unlock(t.Context()))
	})
}

// The update that counted the inner hold may have run.
func TestCountIsCorrectedAfterAnUpdateWithoutAReply(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		inner := s.mustLock(t, s.mustLock(t, t.Context()).Context())
		s.setFault(dropCommand)
		time.Sleep(2 * reentrySyncDelay)
		s.setFault(nil)
		require.NoError(t, inner.Unlock(t.Context()))
		time.Sleep(time.Second)
		require.Equal(t, 1, s.lastCount())
	})
}

func TestFailedReentryIsRolledBack(t *testing.T) {
	runScenarios(t, []scenario{
		{
			name:  "too few replicas: the rollback waits for replicas too, and the caller waits for it",
			given: "lock a; reply ok; lock b in=a lease=1m",
			steps: []step{
				{"reply not-replicated", "update #1 w1 30s replicated", "claim=owned(unsynced) grants=[write:active] pending=[rollback]", ""},
				{"reply ok", "", "claim=owned(w1 r0) grants=[write:active]", "lock b: ErrNotReplicated"},
			},
		},
		{
			name:  "rejected: the caller fails at once",
			given: "lock a; reply ok; lock b in=a lease=1m",
			steps: []step{
				{"reply rejected", "update #1 w1 30s", "claim=owned(w2 r0) grants=[write:active]", "lock b: ErrDenied"},
			},
		},
		{
			name:  "canceled: the operation only loses its waiter",
			given: "lock a; reply ok; lock b in=a lease=1m",
			steps: []step{
				{"cancel b", "", "claim=owned(w1 r0) grants=[write:active] pending=[reenter]", "lock b: canceled"},
				{"reply ok", "update #1 w1 1m0s", "claim=owned(w2 r0) grants=[write:active]", ""},
				{"reply ok", "", "claim=owned(w1 r0) grants=[write:active]", ""},
			},
		},
	})
}

// The command shares the slice entry.pending. Every reply in a scenario checks that it wasn't modified in place.
func TestReplyConfirmsOnlyTheOpsOfItsCommand(t *testing.T) {
	runScenarios(t, []scenario{
		{
			name:  "an operation is added",
			given: "lock a; reply ok; extend a lease=1m",
			steps: []step{
				{"extend a lease=2m", "", "claim=owned(w1 r0) grants=[write:active] pending=[extend extend]", ""},
				{"reply ok", "update #1 w1 2m0s replicated", "claim=owned(w1 r0) grants=[write:active] pending=[extend]", "extend a: ok"},
				{"reply ok", "", "claim=owned(w1 r0) grants=[write:active]", "extend a: ok"},
			},
		},
		{
			name:  "an operation in the middle fails",
			given: "lock a; reply ok; lock b in=a lease=1s; reply ok ttl=30s; extend a lease=1m; extend b lease=1m; extend a lease=1m",
			steps: []step{
				{"reply timeout", "update #1 w2 1m0s replicated", "claim=owned(unsynced) grants=[write:active write:active] pending=[extend extend extend]", ""},
				{"sleep 1s", "", "claim=owned(unsynced) grants=[write:active] pending=[extend extend]", "extend b: ErrLost; loss logged"},
				{"reply ok", "update #1 w1 59s", "claim=owned(w2 r0) grants=[write:active]", "extend a: ok; extend a: ok"},
			},
		},
	})
}
