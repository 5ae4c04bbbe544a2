package lock

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/hold"
	"github.com/holdfast-go/holdfast/internal/owner"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/internal/task"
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

// Two goroutines are one owner. One of them unlocks while the other is still entering: that means
// the hold that there is, not the one that is to be.
func TestUnlockWhileTheOwnerEntersAgain(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		ctx, cancel := context.WithTimeout(owner.With(t.Context(), owner.Named("7")), time.Hour)
		defer cancel()
		first, err := s.lock(s.plain).Lock(ctx)
		require.NoError(t, err)
		answer := make(chan struct{})
		s.setFault(func(string) error { <-answer; return nil })
		again := start(func() (hold.Impl, error) { return s.lock(s.plain).Lock(ctx, hold.Lease(time.Minute)) })
		synctest.Wait()
		unlocked := start(func() (hold.Impl, error) { return nil, s.lock(s.plain).Unlock(ctx) })
		synctest.Wait()
		close(answer)
		got := <-again
		require.NoError(t, got.err)
		require.NoError(t, (<-unlocked).err)
		require.ErrorIs(t, first.Unlock(ctx), errs.ErrNotHeld)
		require.NoError(t, got.hold.Unlock(ctx))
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

// Nobody keeps the caller out but the silence of Redis.
func TestEnteringAgainWhileRedisIsSilent(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		h, err := s.lock(s.plain).Lock(t.Context())
		require.NoError(t, err)
		s.setFault(silent)
		_, err = s.lock(s.plain).TryLock(h.Context(), hold.Lease(time.Minute))
		require.ErrorIs(t, err, errs.ErrUnavailable)
		require.NotErrorIs(t, err, errs.ErrNotAcquired)
	})
}

// The name was released, and then Redis fell silent: nobody has said that it is taken.
func TestSilenceAfterARelease(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		h, err := s.lock(s.plain).Lock(t.Context())
		require.NoError(t, err)
		waits := start(func() (hold.Impl, error) { return s.lock(s.plain).TryLock(t.Context(), hold.Wait(2*time.Second)) })
		time.Sleep(time.Second)
		s.setFault(hang("take"))
		require.NoError(t, h.Unlock(t.Context()))
		got := <-waits
		require.ErrorIs(t, got.err, errs.ErrUnavailable)
		require.NotErrorIs(t, got.err, errs.ErrNotAcquired)
	})
}

// Somebody else of this client waits already, and Redis isn't asked again for a while.
func TestSecondWaiterIsToldThatTheNameIsTaken(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		s.take(time.Hour)
		ctx, cancel := context.WithCancel(t.Context())
		first := start(func() (hold.Impl, error) { return s.lock(s.plain).Lock(ctx) })
		time.Sleep(5 * time.Second)
		_, err := s.lock(s.plain).TryLock(t.Context(), hold.Wait(time.Second))
		require.ErrorIs(t, err, errs.ErrNotAcquired)
		cancel()
		require.ErrorIs(t, (<-first).err, context.Canceled)
	})
}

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

// A caller that comes to wait when it is in already, as on a busy machine, leaves no subscription.
func TestWaiterThatIsInBeforeItWaits(t *testing.T) {
	sub := newSilent()
	w := &waiter{ticket: newTicket(), state: waiterDone, done: make(chan struct{})}
	w.ticket.sub = sub
	close(w.ticket.subCreated)
	close(w.done)
	_, err := (&entry{}).waitForGrant(t.Context(), w)
	require.NoError(t, err)
	require.True(t, task.IsClosed(sub.closed))
}

// A reader is detached while another one of its client is on its way in. They have one holder in
// Redis, which can't be passed on then.
func TestDetachWhileAnotherReaderGetsIn(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		first, err := s.lock(s.reader).Lock(t.Context())
		require.NoError(t, err)
		answer := make(chan struct{})
		s.setFault(func(string) error { <-answer; return nil })
		second := start(func() (hold.Impl, error) { return s.lock(s.reader).Lock(t.Context()) })
		synctest.Wait()
		detached := start(func() (hold.Impl, error) {
			_, err := first.Detach()
			return nil, err
		})
		synctest.Wait()
		close(answer)
		got := <-second
		require.NoError(t, got.err)
		require.ErrorIs(t, (<-detached).err, errs.ErrInvalid)
		require.NoError(t, first.Unlock(t.Context()))
		require.NoError(t, got.hold.Unlock(t.Context()))
	})
}

// A hold is released and handed on, and its next holder passes it on to a handle, before Redis has
// heard of the release. That the name is the handle's then is no loss.
func TestReleaseBeforeADetach(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		first, err := s.lock(s.plain).Lock(t.Context())
		require.NoError(t, err)
		second := start(func() (hold.Impl, error) { return s.lock(s.plain).Lock(t.Context()) })
		answer := make(chan struct{})
		s.setFault(func(string) error { <-answer; return nil })
		extended := start(func() (hold.Impl, error) { return nil, first.Extend(t.Context(), time.Minute) })
		synctest.Wait()
		unlocked := start(func() (hold.Impl, error) { return nil, first.Unlock(t.Context()) })
		got := <-second
		require.NoError(t, got.err)
		detached := start(func() (hold.Impl, error) {
			_, err := got.hold.Detach()
			return nil, err
		})
		synctest.Wait()
		close(answer)
		require.NoError(t, (<-detached).err)
		require.NoError(t, (<-unlocked).err)
		<-extended
	})
}

// The answer to a detach comes at the very moment at which its caller gives up. Either the caller
// gets the handle, or nothing is left of the hold.
func TestDetachAnsweredAtTheLastMoment(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		for range 100 {
			h, err := s.lock(s.plain).Lock(t.Context())
			require.NoError(t, err)
			s.setFault(func(what string) error {
				if what == "pass" {
					time.Sleep(s.CommandTimeout)
				}
				return nil
			})
			_, err = h.Detach()
			s.setFault(nil)
			time.Sleep(time.Second)
			if err == nil {
				s.take(0)
				continue
			}
			require.ErrorIs(t, err, errs.ErrUncertain)
			s.mu.Lock()
			holder := s.holder
			s.mu.Unlock()
			require.Empty(t, holder)
		}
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

// A take that ran late is answered with the server's time alone. The key ends with the request, and so must the hold.
func TestGrantOfALateTakeIsShorter(t *testing.T) {
	acquire := &command{kind: cmdAcquire, args: Args{Lease: 30 * time.Second, Deadline: 100_000}}
	for now, ttl := range map[int64]time.Duration{60_000: 30 * time.Second, 70_000: 30 * time.Second, 99_000: time.Second} {
		require.Equal(t, result{code: codeOK, serverTime: serverMillis(now), ttl: ttl}, acquire.parseReply(script.Reply{Val: now}))
	}
}
