package lock

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/engine/hold"
)

// Redis extended the lease but the reply was lost, so the hold expires locally. Other clients must not have to wait
// for the extension.
func TestExpiryReleasesAKeyThatAnUnconfirmedExtendProlonged(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		h, err := s.lock(s.plain).Lock(t.Context(), hold.Lease(10*time.Second))
		require.NoError(t, err)
		time.Sleep(9 * time.Second)
		s.setHolder(s.holder(), 10*time.Second)
		s.setFault(dropCommand)
		require.ErrorIs(t, h.Extend(t.Context(), 10*time.Second), errs.ErrLost)
		s.setFault(nil)
		time.Sleep(2 * time.Second)
		require.Empty(t, s.holder())
	})
}

func TestExpiryReleasesAKeyThatAReentryProlonged(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		outer, err := s.lock(s.plain).Lock(t.Context(), hold.Lease(40*time.Second))
		require.NoError(t, err)
		time.Sleep(35 * time.Second)
		inner, err := s.lock(s.plain).Lock(outer.Context()) // extends the key to the client's lease
		require.NoError(t, err)
		require.NoError(t, inner.Unlock(t.Context()))
		time.Sleep(6 * time.Second)
		require.Error(t, outer.Context().Err())
		require.Empty(t, s.holder(), "the key outlives the last hold")
	})
}

// Each scenario is named after the method of claim that it covers.
func TestClaimTransitions(t *testing.T) {
	runScenarios(t, []scenario{
		{
			name: "acquired: none to owned",
			steps: []step{
				{"lock a", "acquire #1 w1 30s", "claim=none waiters=[write:blocking:waiting]", ""},
				{"reply ok", "", "claim=owned(w1 r0) grants=[write:active]", "lock a: ok"},
			},
		},
		{
			name:  "acquired: uncertain to owned",
			given: "lock a",
			steps: []step{
				{"reply timeout", "acquire #2 w1 30s", "claim=uncertain(maybe released) waiters=[write:blocking:waiting]", ""},
				{"reply ok", "", "claim=owned(w1 r0) grants=[write:active]", "lock a: ok"},
			},
		},
		{
			name:  "acquired: forgets that the previous claim may have been released",
			given: "lock a; reply timeout; reply ok",
			steps: []step{
				{"unlock a", "release #2", "claim=uncertain pending=[release]", ""},
				{"reply not-held", "", "claim=none", "loss logged; unlock a: ErrLost"},
			},
		},
		{
			name:  "acquireBusy: uncertain to none",
			given: "try a",
			steps: []step{
				{"reply timeout", "acquire #2 w1 30s", "claim=uncertain(maybe released) waiters=[write:try-once:waiting]", ""},
				{"reply busy", "", "claim=none", "try a: ErrNotAcquired"},
			},
		},
		{
			name:  "acquireBusy: owned stays",
			given: "lock a; reply ok",
			steps: []step{
				{"try b kind=fenced in=a", "acquire #1 w2 30s", "claim=owned(w1 r0) grants=[write:active] waiters=[write:try-once:waiting]", ""},
				{"reply busy", "", "claim=owned(w1 r0) grants=[write:active]", "try b: ErrNotAcquired"},
			},
		},
		{
			name:  "acquireUnconfirmed: none to uncertain",
			given: "lock a",
			steps: []step{
				{"cancel a", "", "claim=none", "lock a: canceled"},
				{"reply timeout", "release #1", "claim=uncertain(maybe released)", ""},
				{"reply ok", "", "claim=none", ""},
			},
		},
		{
			name:  "acquireUnconfirmed: not if the acquire was never sent",
			given: "lock a; cancel a",
			steps: []step{
				{"reply not-sent", "", "claim=none", ""},
			},
		},
		{
			name:  "acquireUnconfirmed: owned stays, with unknown counts",
			given: "lock a; reply ok",
			steps: []step{
				{"lock b kind=fenced in=a", "acquire #1 w2 30s", "claim=owned(w1 r0) grants=[write:active] waiters=[write:blocking:waiting]", ""},
				{"reply timeout", "update #1 w1 30s", "claim=owned(unsynced) grants=[write:active] waiters=[write:blocking:waiting]", ""},
				{"reply ok", "acquire #1 w2 30s", "claim=owned(w1 r0) grants=[write:active] waiters=[write:blocking:waiting]", ""},
			},
		},
		{
			name:  "updateUnconfirmed: owned stays, with unknown counts",
			given: "lock a; reply ok",
			steps: []step{
				{"extend a lease=1m", "update #1 w1 1m0s replicated", "claim=owned(w1 r0) grants=[write:active] pending=[extend]", ""},
				{"reply timeout", "update #1 w1 1m0s replicated", "claim=owned(unsynced) grants=[write:active] pending=[extend]", ""},
				{"reply ok", "", "claim=owned(w1 r0) grants=[write:active]", "extend a: ok"},
			},
		},
		{
			name:  "releaseSent and releaseConfirmed: owned to uncertain to none",
			given: "lock a; reply ok; watch a",
			steps: []step{
				{"unlock a", "release #1", "claim=uncertain pending=[release]", "context a: ErrReleased"},
				{"reply ok", "", "claim=none", "unlock a: ok"},
			},
		},
		{
			name:  "releaseSent: no grant until the next acquire",
			given: "lock a; reply ok; unlock a",
			steps: []step{
				{"lock b", "", "claim=uncertain waiters=[write:blocking:waiting] pending=[release]", ""},
				{"reply ok", "acquire #2 w1 30s", "claim=none waiters=[write:blocking:waiting]", "unlock a: ok"},
			},
		},
		{
			name:  "releaseFailed: a missing key is no loss if the release may have run",
			given: "lock a; reply ok; unlock a",
			steps: []step{
				{"reply timeout", "release #1", "claim=uncertain(maybe released) pending=[release]", ""},
				{"reply not-held", "", "claim=none", "unlock a: ok"},
			},
		},
		{
			name:  "releaseFailed: a missing key is a loss if the release was never sent",
			given: "lock a; reply ok; unlock a",
			steps: []step{
				{"reply not-sent", "release #1", "claim=uncertain pending=[release]", ""},
				{"reply not-held", "", "claim=none", "loss logged; unlock a: ErrLost"},
			},
		},
		{
			name:  "releaseFailed: a rejected release is retried after the longest backoff",
			given: "lock a; reply ok; unlock a",
			steps: []step{
				{"reply rejected", "", "claim=uncertain", "unlock a: ErrDenied"},
				{"sleep 499ms", "", "claim=uncertain", ""},
				{"sleep 1ms", "release #1", "claim=uncertain", ""},
			},
		},
		{
			name:  "releaseConfirmed: drops the reservation",
			given: "lock a minhold=10s; reply ok",
			steps: []step{
				{"unlock a", "release #1 reserve=10s", "claim=uncertain pending=[release]", ""},
				{"reply ok", "", "claim=none", "unlock a: ok"},
				{"lock b", "acquire #2 w1 30s", "claim=none waiters=[write:blocking:waiting]", ""},
				{"reply timeout", "acquire #3 w1 30s", "claim=uncertain(maybe released) waiters=[write:blocking:waiting]", ""},
			},
		},
		{
			name:  "expired: owned to none after the margin of a fixed lease",
			given: "lock a lease=2s; reply ok; watch a",
			steps: []step{
				{"sleep 1979ms", "", "claim=owned(w1 r0) grants=[write:active]", ""},
				{"sleep 1ms", "", "claim=owned(w1 r0) lapsed=[write:ended]", "context a: ErrLost; loss logged"},
				{"sleep 20ms", "", "claim=none", ""},
			},
		},
		{
			name:  "expired: Unlock ends the margin",
			given: "lock a lease=2s; reply ok; sleep 1980ms",
			steps: []step{
				{"lock b", "", "claim=owned(w1 r0) lapsed=[write:ended] waiters=[write:blocking:waiting]", ""},
				{"unlock a", "acquire #2 w1 30s", "claim=none waiters=[write:blocking:waiting]", "unlock a: ErrLost"},
			},
		},
		{
			name:  "expired: owned to uncertain if a renewal may have run",
			given: "lock a; reply ok",
			steps: []step{
				{"sleep 30s", "release #1", "claim=uncertain", "loss logged"},
				{"reply not-held", "", "claim=none", ""},
			},
		},
		{
			name:  "expired: owned to uncertain if a longer lease was requested",
			given: "lock a lease=2s; reply ok; extend a lease=1m",
			steps: []step{
				{"sleep 2s", "", "claim=uncertain", "extend a: ErrLost; loss logged"},
				{"reply ok", "release #1", "claim=uncertain", ""},
			},
		},
		{
			name:  "lost: owned to none",
			given: "lock a; reply ok; watch a; extend a lease=1m",
			steps: []step{
				{"reply not-held", "", "claim=none", "context a: ErrLost; extend a: ErrLost; loss logged"},
			},
		},
		{
			name:  "lost: owned to uncertain after an unconfirmed update",
			given: "lock a; reply ok; extend a lease=1m; reply timeout",
			steps: []step{
				{"reply not-held", "release #1", "claim=uncertain", "extend a: ErrLost; loss logged"},
			},
		},
		{
			name:  "transferTimedOut: owned to none",
			given: "resume a; cancel a",
			steps: []step{
				{"reply ok", "transfer #1 w1 30s to handle", "claim=owned(w1 r0) transfer=restore", ""},
				{"reply timeout", "transfer #1 w1 30s to handle", "claim=owned(w1 r0) transfer=restore", ""},
				{"sleep 30s", "", "claim=owned(w1 r0) transfer=restore", ""},
				{"reply timeout", "", "claim=none", ""},
			},
		},
		{
			name:  "clear: after a detach",
			given: "lock a; reply ok; watch a",
			steps: []step{
				{"detach a", "transfer #1 w1 30s to handle", "claim=owned(w1 r0) grants=[write:active] transfer=detach", ""},
				{"reply ok", "", "claim=none", "context a: ErrReleased; detach a: ok"},
			},
		},
		{
			name:  "clear: after Close, without a release",
			given: "lock a; reply ok; watch a",
			steps: []step{
				{"close", "", "claim=none abandoned", "context a: ErrClosed"},
			},
		},
		{
			name:  "state: time turns uncertain into none",
			given: "lock a; reply ok; unlock a",
			steps: []step{
				{"sleep 3s", "", "claim=uncertain pending=[release]", "unlock a: ErrUncertain"},
				{"sleep 27s", "", "claim=none pending=[release]", ""},
				{"reply timeout", "", "claim=none", ""},
			},
		},
	})
}
