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

// Who enters again needs Redis' word for a lease of its own. It waits for a moment only, but Redis answers.
func TestShortWaitOfWhoEntersAgain(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		outer, err := s.lock(s.plain).Lock(t.Context())
		require.NoError(t, err)
		s.setFault(func(string) error { time.Sleep(5 * time.Millisecond); return nil })
		inner, err := s.lock(s.plain).TryLock(outer.Context(), hold.Wait(time.Millisecond), hold.Lease(10*time.Second))
		require.NoError(t, err)
		require.NoError(t, inner.Unlock(t.Context()))
		require.NoError(t, outer.Unlock(t.Context()))
	})
}

// A waiter whose time is over shortly before half a second asks once more. The answer gets some time.
func TestLastQuestionOfAWaitOfNearlyHalfASecond(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		s.take(time.Hour)
		ctx, cancel := context.WithCancel(t.Context())
		other := start(func() (hold.Impl, error) { return s.lock(s.plain).Lock(ctx) })
		time.Sleep(time.Second)
		s.setFault(func(string) error { time.Sleep(5 * time.Millisecond); return nil })
		_, err := s.lock(s.plain).TryLock(t.Context(), hold.Wait(497*time.Millisecond))
		require.ErrorIs(t, err, errs.ErrNotAcquired)
		cancel()
		<-other
	})
}

// This client waits for a name with one kind of lock, and asks once with another: the answer to the one is none to the
// other, so Redis is asked for both, and not again and again.
func TestTryOfAnotherKindBesideAWaiter(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		s.take(time.Hour)
		ctx, cancel := context.WithCancel(t.Context())
		waits := start(func() (hold.Impl, error) { return s.lock(s.plain).Lock(ctx) })
		time.Sleep(time.Second)
		before := s.sent()
		_, err := s.lock(s.fenced).TryLock(t.Context())
		require.ErrorIs(t, err, errs.ErrNotAcquired)
		require.Less(t, s.sent()-before, 5)
		cancel()
		require.Error(t, (<-waits).err)
	})
}
