package lock

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/hold"
	"github.com/holdfast-go/holdfast/internal/script"
)

// Two siblings lock the same name again, one of them with a fencing token, for which Redis has to
// be asked. The other enters meanwhile, in memory.
func TestSiblingsWithAndWithoutToken(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		outer, err := s.lock(s.plain).Lock(t.Context())
		require.NoError(t, err)
		answer := make(chan struct{})
		s.setFault(func(string) error { <-answer; return nil })
		fenced := start(func() (hold.Impl, error) { return s.lock(s.fenced).Lock(outer.Context()) })
		synctest.Wait()
		plain, err := s.lock(s.plain).Lock(outer.Context())
		close(answer)
		require.NoError(t, err)
		synctest.Wait()
		select {
		case got := <-fenced:
			require.NoError(t, got.err)
			t.Fatal("both are in")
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

// The client is closed while a take is in flight, and the waiter hasn't come to notice either: it
// would get a hold that nobody renews, or ends.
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

// Somebody else of this client waits already. The answer to a TryLock is lost once: it is asked for
// again, at once.
func TestLostAnswerBesideAWaiter(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		s.take(time.Hour)
		ctx, cancel := context.WithCancel(t.Context())
		first := start(func() (hold.Impl, error) { return s.lock(s.plain).Lock(ctx) })
		time.Sleep(5 * time.Second)
		s.setFault(func(what string) error {
			s.setFault(nil)
			return silent(what)
		})
		began := time.Now()
		_, err := s.lock(s.plain).TryLock(t.Context())
		require.ErrorIs(t, err, errs.ErrNotAcquired)
		require.Less(t, time.Since(began), time.Second)
		cancel()
		require.ErrorIs(t, (<-first).err, context.Canceled)
	})
}

// The name becomes free, and nobody is told. A TryLock gets it, but has left before the answer, which
// is lost. Who waits is in then, and not the ghost of that call.
func TestGhostBesideAWaiter(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		s.take(time.Hour)
		waits := start(func() (hold.Impl, error) { return s.lock(s.plain).Lock(t.Context()) })
		time.Sleep(5 * time.Second)
		s.setFault(func(what string) error {
			s.setFault(nil)
			s.mu.Lock()
			s.holder, s.ends = s.calls[len(s.calls)-1].HolderID, time.Now().Add(s.Lease)
			s.mu.Unlock()
			return silent(what)
		})
		ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
		defer cancel()
		_, err := s.lock(s.plain).TryLock(ctx)
		require.ErrorIs(t, err, context.DeadlineExceeded)
		began := time.Now()
		got := <-waits
		require.NoError(t, got.err)
		require.Less(t, time.Since(began), time.Second)
		require.NoError(t, got.hold.Unlock(t.Context()))
	})
}

// The server's clock has jumped ahead by nearly a lease: what is left of a grant is over before the
// next answer can come.
func TestGrantOfWhichNothingIsLeftAfterTheClockJumped(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		jumped := false
		s.setFault(func(string) error {
			if jumped {
				time.Sleep(20 * time.Millisecond)
				return nil
			}
			jumped = true
			s.mu.Lock()
			s.calls[len(s.calls)-1].Lease = 10 * time.Millisecond
			s.mu.Unlock()
			return nil
		})
		h, err := s.lock(s.plain).Lock(t.Context())
		require.NoError(t, err)
		time.Sleep(50 * time.Millisecond)
		require.NoError(t, h.Context().Err())
		require.NoError(t, h.Unlock(t.Context()))
	})
}

// The name was lost, and another client had it meanwhile. A fenced lock inside the old hold asks Redis, which
// must not take the name anew for the hold that was lost.
func TestFencedLockInsideALostHold(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		outer, err := s.lock(s.plain).Lock(t.Context())
		require.NoError(t, err)
		s.take(time.Second) // forced open, say: another client is in
		time.Sleep(2 * time.Second)
		inner, err := s.lock(s.fenced).TryLock(outer.Context())
		if err == nil {
			defer func() { _ = inner.Unlock(context.Background()) }()
		}
		require.ErrorIs(t, context.Cause(outer.Context()), errs.ErrLost, "another client had the name since")
	})
}

// The same while the other client has it: Redis says so.
func TestFencedLockInsideAHoldThatAnotherClientHas(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		outer, err := s.lock(s.plain).Lock(t.Context())
		require.NoError(t, err)
		s.take(time.Second)
		_, err = s.lock(s.fenced).TryLock(outer.Context())
		require.Error(t, err)
		require.ErrorIs(t, context.Cause(outer.Context()), errs.ErrLost, "another client has the name: %v", err)
	})
}
