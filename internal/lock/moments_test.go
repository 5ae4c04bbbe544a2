package lock

import (
	"context"
	"log/slog"
	"os"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/hold"
	"github.com/holdfast-go/holdfast/internal/owner"
	"github.com/holdfast-go/holdfast/internal/script"
)

// An owner enters again for a minute, and releases its first hold before Redis has answered. Nobody
// stands on the lease of that one any more: renewed, it would keep the name after the minute.
func TestLeaseOfWhoLeftWhileItsOwnerEnteredAgain(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		ctx, cancel := context.WithTimeout(owner.With(t.Context(), owner.Named("7")), time.Hour)
		defer cancel()
		_, err := s.lock(s.plain).Lock(ctx)
		require.NoError(t, err)
		renewed := tableFor(s.Services).snapshot()[0].claim.renewedLease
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
		require.True(t, renewed.Over())
		require.NoError(t, got.hold.Unlock(ctx))
	})
}

// A writer and a reader of one client ask at the same time. That nobody may write, since others
// read, says nothing about who wants to read.
func TestRefusedWriterBesideAReader(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		e, now := s.entry(t), time.Now()
		e.lock()
		defer e.unlock()
		writer, reader := e.enqueueLocked(now, s.request(s.plain)), e.enqueueLocked(now, s.request(s.reader))
		c := e.acquireCommandLocked(now, writer)
		e.handleReplyLocked(now, c, script.Reply{SentAt: now}, result{code: codeBusy, ttl: time.Second})
		require.ErrorIs(t, writer.err, errs.ErrNotAcquired)
		require.Equal(t, candidate{waiter: reader, urgent: true}, e.admitLocked(now))
	})
}

// A hold and one inside it have the same short lease. The inner one is released in time, but Redis
// hears of it when both have run out: that is no loss, as it isn't for a hold that is alone.
func TestReleaseThatArrivesAfterTheLease(t *testing.T) {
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

// A handle that is no longer good is taken up beside a TryLock. What Redis says of the handle is no
// answer to the TryLock.
func TestTryLockBesideAHandle(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		s.take(time.Hour)
		ctx, cancel := context.WithCancel(t.Context())
		first := start(func() (hold.Impl, error) { return s.lock(s.plain).Lock(ctx) })
		time.Sleep(5 * time.Second)
		answer := make(chan struct{})
		s.setFault(func(string) error { <-answer; return nil })
		try := func() (hold.Impl, error) { return s.lock(s.plain).TryLock(t.Context()) }
		before := start(try)
		synctest.Wait()
		tried := start(try)
		resumed := start(func() (hold.Impl, error) {
			return s.lock(s.plain).Resume(t.Context(), hold.Handle{Kind: "plain", HolderID: "x:detached:0"})
		})
		synctest.Wait()
		close(answer)
		began := time.Now()
		require.ErrorIs(t, (<-before).err, errs.ErrNotAcquired)
		require.ErrorIs(t, (<-resumed).err, errs.ErrNotHeld)
		require.ErrorIs(t, (<-tried).err, errs.ErrNotAcquired)
		require.Less(t, time.Since(began), time.Second)
		cancel()
		require.ErrorIs(t, (<-first).err, context.Canceled)
	})
}

// This client was never refused, and so doesn't listen. Others do: they have their turn, too.
func TestOthersHaveTheirTurnBeforeWhoNeverWaited(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		h, err := s.lock(s.plain).Lock(t.Context())
		require.NoError(t, err)
		next := start(func() (hold.Impl, error) { return s.lock(s.plain).Lock(t.Context()) })
		time.Sleep(time.Second)
		freed := time.Now()
		require.NoError(t, h.Unlock(t.Context()))
		got := <-next
		require.NoError(t, got.err)
		require.GreaterOrEqual(t, time.Since(freed), yieldTime)
		require.NoError(t, got.hold.Unlock(t.Context()))
	})
}

// Who is in already can't have what a handle stands for: that would keep it out.
func TestOldHandleInsideAHold(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		h, err := s.lock(s.plain).Lock(t.Context())
		require.NoError(t, err)
		_, err = s.lock(s.plain).Resume(h.Context(), hold.Handle{Kind: "plain", HolderID: "x:detached:0"})
		require.ErrorIs(t, err, errs.ErrNotHeld)
		require.NoError(t, h.Unlock(t.Context()))
	})
}

// Redis has made a lease longer, but the answer is lost, and the hold runs out here: nobody is to
// wait for the rest.
func TestLostAnswerToAnExtendBeforeTheEnd(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		h, err := s.lock(s.plain).Lock(t.Context(), hold.Lease(10*time.Second))
		require.NoError(t, err)
		time.Sleep(9 * time.Second)
		s.mu.Lock()
		s.ends = time.Now().Add(10 * time.Second)
		s.mu.Unlock()
		s.setFault(silent)
		require.ErrorIs(t, h.Extend(t.Context(), 10*time.Second), errs.ErrLost)
		s.setFault(nil)
		time.Sleep(2 * time.Second)
		require.Empty(t, s.present())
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

// Two goroutines have one hold. One detaches it while the other unlocks: one of them comes too late.
func TestUnlockWhileAHoldIsDetached(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		h, err := s.lock(s.plain).Lock(t.Context())
		require.NoError(t, err)
		answer := make(chan struct{})
		s.setFault(func(string) error { <-answer; return nil })
		detached := start(func() (hold.Impl, error) {
			_, err := h.Detach()
			return nil, err
		})
		synctest.Wait()
		unlocked := start(func() (hold.Impl, error) { return nil, h.Unlock(t.Context()) })
		synctest.Wait()
		close(answer)
		a, b := (<-detached).err, (<-unlocked).err
		time.Sleep(time.Second)
		require.False(t, a == nil && b == nil, "both, and it is held by %q", s.present())
	})
}

// A log handler is the user's code, which may look at the lock.
func TestNothingIsLoggedUnderTheMutex(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		e := s.entry(t)
		looks := &looking{Handler: slog.DiscardHandler, n: e}
		s.Log = slog.New(looks)
		w := &waiter{ticket: &ticket{id: "c:go:1"}}
		e.lock()
		e.active.tickets.scheduleDequeue(w)
		e.onDequeueReplyLocked(&command{waiter: w}, script.Reply{Err: os.ErrInvalid})
		e.onReleaseReplyLocked(time.Now(), &command{}, script.Reply{}, result{code: codeOK, subscribers: -1})
		e.unlock()
		require.Equal(t, []bool{true, true}, looks.free)
	})
}

// looking looks at a name whenever something is logged.
type looking struct {
	slog.Handler
	n    *entry
	free []bool
}

func (*looking) Enabled(context.Context, slog.Level) bool { return true }

func (l *looking) Handle(context.Context, slog.Record) error {
	free := l.n.mu.TryLock()
	if free {
		l.n.mu.Unlock()
	}
	l.free = append(l.free, free)
	return nil
}

// present is who has the name.
func (s *fakeRedis) present() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !time.Now().Before(s.ends) {
		return ""
	}
	return s.holder
}

// A hold is put back into its handle, and the answer doesn't come in time. Whoever has the handle may
// have the name by now: the next in line isn't let in before Redis was asked.
func TestNextInLineAfterAHandleWithoutAnswer(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		s.CommandTimeout = handoffSlice / 2
		h, err := s.lock(s.plain).Lock(t.Context())
		require.NoError(t, err)
		next := start(func() (hold.Impl, error) { return s.lock(s.plain).Lock(t.Context()) })
		synctest.Wait()
		const holder = "x:detached:0"
		s.setFault(func(what string) error {
			s.setFault(nil)
			s.mu.Lock()
			s.holder = holder
			s.mu.Unlock()
			return silent(what)
		})
		require.ErrorIs(t, h.RestoreHandle(hold.Handle{Kind: "plain", HolderID: holder}.String()), errs.ErrUncertain)
		got := <-next
		require.NoError(t, got.err)
		require.NotEqual(t, holder, s.present())
		s.CommandTimeout = time.Second
		require.NoError(t, got.hold.Unlock(t.Context()))
	})
}

// A handle is taken up at the very moment at which the caller's context ends: it stays good.
func TestHandleOfACallerThatLeavesAtTheLastMoment(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		const holder = "x:detached:0"
		e, now, resume := s.entry(t), time.Now(), s.request(s.plain)
		resume.resume.holderID = holder
		e.lock()
		w := e.enqueueLocked(now, resume)
		c := e.acquireCommandLocked(now, w)
		s.mu.Lock()
		s.holder, s.ends = c.args.HolderID, now.Add(s.Lease)
		s.mu.Unlock()
		e.handleReplyLocked(now, c, script.Reply{SentAt: now}, result{code: codeOK, ttl: s.Lease})
		next := e.enqueueLocked(now, s.request(s.plain))
		err := e.cancelWaiterLocked(now, w, context.Canceled)
		e.unlock()
		require.NotNil(t, w.grant)
		require.ErrorIs(t, err, context.Canceled)
		time.Sleep(time.Second)
		require.Equal(t, holder, s.present())
		<-next.done
		require.ErrorIs(t, next.err, errs.ErrNotAcquired)
	})
}

// An owner enters again for a short time, and Redis answers when that is over. It asks once more,
// instead of getting a hold that has ended.
func TestEnteringAgainWhenTheAnswerComesTooLate(t *testing.T) {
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

// The server's clock has jumped ahead, so a request that gives the name a longer lease has ended
// when it arrives, and the name keeps the one it had. Who has entered with it gets its whole lease.
func TestWholeLeaseOfWhoEntersAgainAfterTheClockJumped(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		outer, err := s.lock(s.plain).Lock(t.Context())
		require.NoError(t, err)
		time.Sleep(10 * time.Second)
		s.setFault(func(string) error {
			s.setFault(nil)
			s.mu.Lock()
			s.calls[len(s.calls)-1].Lease = 0
			s.mu.Unlock()
			return nil
		})
		again, err := s.lock(s.plain).Lock(outer.Context(), hold.Lease(25*time.Second))
		require.NoError(t, err)
		synctest.Wait()
		require.Greater(t, time.Until(again.ExpiresAt()), 24*time.Second)
		require.NoError(t, again.Unlock(t.Context()))
		require.NoError(t, outer.Unlock(t.Context()))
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

// Three other clients want a name: the one that had its turn asks again when the third of them has
// released it, and sooner only if nobody takes it.
func TestOtherClientsHaveTheirTurnFirst(t *testing.T) {
	c, now := contention{sub: newSilent(), subscribed: true}, time.Now()
	delayAfterWakeup := func() time.Duration {
		c.onWakeup(now)
		return max(c.nextAttempt.Sub(now), 0)
	}
	const subscribers = 4 // including this client
	c.onReleased(now, subscribers)
	now = now.Add(handoffSlice)
	require.Equal(t, handoffSlice+yieldTime, delayAfterWakeup())
	require.Equal(t, handoffSlice+yieldTime, delayAfterWakeup())
	require.Zero(t, delayAfterWakeup())

	c.onReleased(now, subscribers)
	c.onReleased(now, 1) // the others have gone
	now = now.Add(handoffSlice)
	require.Zero(t, delayAfterWakeup())
}

// slowly has every command take a while.
func slowly(string) error {
	time.Sleep(50 * time.Millisecond)
	return nil
}

// The client is closed while somebody releases a hold, and another command of the name is in flight.
// The release goes on: it isn't a loss.
func TestClosedDuringARelease(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		h, err := s.lock(s.plain).Lock(t.Context())
		require.NoError(t, err)
		s.setFault(slowly)
		extended := start(func() (hold.Impl, error) { return nil, h.Extend(t.Context(), time.Minute) })
		synctest.Wait()
		released := start(func() (hold.Impl, error) { return nil, h.Unlock(t.Context()) })
		synctest.Wait()
		s.close()
		require.NoError(t, (<-released).err)
		<-extended
		require.Empty(t, s.holder)
	})
}

// Close leaves holds to their lease: their work may go on for a moment. So does an answer that comes
// after it to another reader of the client, who has the same holder in Redis.
func TestClosedWhileAnotherReaderAsks(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		_, err := s.lock(s.reader).Lock(t.Context())
		require.NoError(t, err)
		var freed atomic.Bool
		s.setFault(func(what string) error {
			freed.Store(freed.Load() || what == "free")
			return slowly(what)
		})
		ctx, cancel := context.WithCancel(t.Context())
		other := start(func() (hold.Impl, error) { return s.lock(s.reader).Lock(ctx) })
		synctest.Wait()
		s.close()
		time.Sleep(time.Second)
		require.False(t, freed.Load())
		cancel()
		require.Error(t, (<-other).err)
	})
}
