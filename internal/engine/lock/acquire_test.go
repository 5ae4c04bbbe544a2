package lock

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/engine/hold"
)

// Two siblings re-enter. One needs a fencing token from Redis, and the other gets its grant in memory meanwhile.
func TestFencedReentryWaitsForASiblingThatReenteredLocally(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		outer, err := s.lock(s.plain).Lock(t.Context())
		require.NoError(t, err)
		proceed := make(chan struct{})
		s.setFault(func(string) error { <-proceed; return nil })
		fenced := start(func() (hold.Impl, error) { return s.lock(s.fenced).Lock(outer.Context()) })
		synctest.Wait()
		plain, err := s.lock(s.plain).Lock(outer.Context())
		close(proceed)
		require.NoError(t, err)
		synctest.Wait()
		select {
		case got := <-fenced:
			require.NoError(t, got.err)
			t.Fatal("both siblings hold the lock")
		default:
		}
		require.NoError(t, plain.Unlock(t.Context()))
		got := <-fenced
		require.NoError(t, got.err)
		require.NotZero(t, got.hold.Token())
		require.NoError(t, got.hold.Unlock(t.Context()))
		require.NoError(t, outer.Unlock(t.Context()))
	})
}

// The client closes while an acquire is in flight, before the waiter notices. Nobody would renew or end its hold.
func TestNothingIsGrantedAfterClose(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		e, now := s.entry(t), time.Now()
		e.lock()
		w := e.enqueueLocked(now, s.request(s.plain))
		c := e.acquireCommandLocked(now, w)
		e.unlock()
		s.close()
		e.lock()
		defer e.unlock()
		e.handleReplyLocked(now, c, script.Reply{SentAt: now}, result{code: codeOK, ttl: s.Lease})
		require.Equal(t, "claim=owned(w1 r0) waiters=[write:try-once:waiting]", e.String())
		require.ErrorIs(t, e.cancelWaiterLocked(now, w, errs.ErrClosed), errs.ErrClosed)
	})
}

// The first attempt gets no reply. The retry doesn't wait for the other waiter's next attempt.
func TestTryLockIsRetriedAtOnceWhileAnotherCallerWaits(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		s.holdElsewhere(time.Hour)
		ctx, cancel := context.WithCancel(t.Context())
		first := start(func() (hold.Impl, error) { return s.lock(s.plain).Lock(ctx) })
		time.Sleep(5 * time.Second)
		s.setFault(func(name string) error {
			s.setFault(nil)
			return dropCommand(name)
		})
		startedAt := time.Now()
		_, err := s.lock(s.plain).TryLock(t.Context())
		require.ErrorIs(t, err, errs.ErrNotAcquired)
		require.Less(t, time.Since(startedAt), time.Second)
		cancel()
		require.ErrorIs(t, (<-first).err, context.Canceled)
	})
}

// The lock becomes free without a notification. A TryLock acquires it, but the reply is lost and the call is
// canceled.
func TestWaiterTakesOverTheUnconfirmedGrantOfACanceledCall(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		s.holdElsewhere(time.Hour)
		waiting := start(func() (hold.Impl, error) { return s.lock(s.plain).Lock(t.Context()) })
		time.Sleep(5 * time.Second)
		s.setFault(func(name string) error {
			s.setFault(nil)
			s.setHolder(s.lastArgs().HolderID, s.Lease)
			return dropCommand(name)
		})
		ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
		defer cancel()
		_, err := s.lock(s.plain).TryLock(ctx)
		require.ErrorIs(t, err, context.DeadlineExceeded)
		startedAt := time.Now()
		got := <-waiting
		require.NoError(t, got.err)
		require.Less(t, time.Since(startedAt), time.Second)
		require.NoError(t, got.hold.Unlock(t.Context()))
	})
}

// The server's clock jumps ahead by nearly a lease. The rest would expire before a top-up gets its reply.
func TestGrantWithAlmostNoLeaseLeftIsRequestedAgain(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		jumped := false
		s.setFault(func(string) error {
			if jumped {
				time.Sleep(20 * time.Millisecond)
				return nil
			}
			jumped = true
			s.advanceClock(commandLifetime(s.Lease) - 10*time.Millisecond)
			return nil
		})
		h, err := s.lock(s.plain).Lock(t.Context())
		require.NoError(t, err)
		time.Sleep(50 * time.Millisecond)
		require.NoError(t, h.Context().Err())
		require.Equal(t, 3, s.sent(), "want acquire, release, acquire")
		require.NoError(t, h.Unlock(t.Context()))
	})
}

// Another client held the lock in between. The acquire for the token must not create the key again for the lost hold.
func TestFencedReentryDoesNotReviveALostHold(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		outer, err := s.lock(s.plain).Lock(t.Context())
		require.NoError(t, err)
		s.holdElsewhere(time.Second) // as after a ForceUnlock
		time.Sleep(2 * time.Second)
		inner, err := s.lock(s.fenced).TryLock(outer.Context())
		if err == nil {
			defer func() { _ = inner.Unlock(context.Background()) }()
		}
		require.ErrorIs(t, context.Cause(outer.Context()), errs.ErrLost)
	})
}

func TestFencedReentryReportsALossToAnotherClient(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		outer, err := s.lock(s.plain).Lock(t.Context())
		require.NoError(t, err)
		s.holdElsewhere(time.Second)
		_, err = s.lock(s.fenced).TryLock(outer.Context())
		require.Error(t, err)
		require.ErrorIs(t, context.Cause(outer.Context()), errs.ErrLost, "TryLock returned %v", err)
	})
}

func TestUnusableGrantIsReleased(t *testing.T) {
	runScenarios(t, []scenario{
		{
			name:  "its waiter was canceled",
			given: "lock a; cancel a",
			steps: []step{
				{"reply ok", "release #1", "claim=uncertain", ""},
			},
		},
		{
			name:  "it is stale, and a handoff gets a fresh lease",
			given: "lock a",
			steps: []step{
				{"reply ok ttl=1s", "handoff #1 to=#2 w1 30s", "claim=owned(unsynced) waiters=[write:blocking:waiting]", ""},
				{"reply ok", "", "claim=owned(w1 r0) grants=[write:active]", "lock a: ok"},
			},
		},
		{
			name:  "it is stale, and can't be passed",
			given: "lock a kind=fenced lease=30s",
			steps: []step{
				{"reply ok ttl=1s", "release #1", "claim=uncertain waiters=[write:blocking:waiting]", ""},
				{"reply ok", "acquire #2 w1 30s", "claim=none waiters=[write:blocking:waiting]", ""},
			},
		},
		{
			name:  "too few replicas acknowledged it",
			given: "lock a",
			steps: []step{
				{"reply not-replicated", "release #1", "claim=uncertain(maybe released) pending=[rollback]", ""},
				{"reply ok", "", "claim=none", "lock a: ErrNotReplicated"},
			},
		},
	})
}
