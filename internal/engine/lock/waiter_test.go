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

// Readers of other clients block the writer, but not the reader.
func TestBusyReplyToAWriterDoesNotFailAReader(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		e, now := s.entry(t), time.Now()
		e.lock()
		defer e.unlock()
		writer, reader := e.enqueueLocked(now, s.request(s.plain)), e.enqueueLocked(now, s.request(s.reader))
		c := e.acquireCommandLocked(now, writer)
		e.handleReplyLocked(now, c, script.Reply{SentAt: now}, result{code: codeBusy, ttl: time.Second})
		require.ErrorIs(t, writer.err, errs.ErrNotAcquired)
		next, _ := e.nextCommandLocked(now)
		require.Same(t, reader, next.waiter)
	})
}

func TestReplyToAResumeDoesNotDecideATryLock(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		s.holdElsewhere(time.Hour)
		ctx, cancel := context.WithCancel(t.Context())
		first := start(func() (hold.Impl, error) { return s.lock(s.plain).Lock(ctx) })
		time.Sleep(5 * time.Second)
		proceed := make(chan struct{})
		s.setFault(func(string) error { <-proceed; return nil })
		try := func() (hold.Impl, error) { return s.lock(s.plain).TryLock(t.Context()) }
		before := start(try)
		synctest.Wait()
		tried := start(try)
		resumed := start(func() (hold.Impl, error) {
			return s.lock(s.plain).Resume(t.Context(), hold.Handle{Kind: "plain", HolderID: "x:detached:0"})
		})
		synctest.Wait()
		close(proceed)
		startedAt := time.Now()
		require.ErrorIs(t, (<-before).err, errs.ErrNotAcquired)
		require.ErrorIs(t, (<-resumed).err, errs.ErrNotHeld)
		require.ErrorIs(t, (<-tried).err, errs.ErrNotAcquired)
		require.Less(t, time.Since(startedAt), time.Second)
		cancel()
		require.ErrorIs(t, (<-first).err, context.Canceled)
	})
}

// A valid handle would have blocked the enclosing hold.
func TestResumeWithinAHoldReturnsErrNotHeld(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		h, err := s.lock(s.plain).Lock(t.Context())
		require.NoError(t, err)
		_, err = s.lock(s.plain).Resume(h.Context(), hold.Handle{Kind: "plain", HolderID: "x:detached:0"})
		require.ErrorIs(t, err, errs.ErrNotHeld)
		require.NoError(t, h.Unlock(t.Context()))
	})
}

// A re-entry with a fixed lease needs a confirmation, which takes longer than the wait.
func TestReentryWithAShortWaitGetsTimeForItsReply(t *testing.T) {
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

// The wait ends just before wait.MinFirstAttempt has passed, and the reply takes longer than the rest of that.
func TestFinalTryGetsTimeForItsReply(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		s.holdElsewhere(time.Hour)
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

// The reply for one kind doesn't apply to the other. The sender must not keep repeating the first waiter's attempt.
func TestTryLockOfAnotherKindGetsItsOwnAttempt(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		s.holdElsewhere(time.Hour)
		ctx, cancel := context.WithCancel(t.Context())
		waiting := start(func() (hold.Impl, error) { return s.lock(s.plain).Lock(ctx) })
		time.Sleep(time.Second)
		before := s.sent()
		_, err := s.lock(s.fenced).TryLock(t.Context())
		require.ErrorIs(t, err, errs.ErrNotAcquired)
		require.Less(t, s.sent()-before, 5)
		cancel()
		require.Error(t, (<-waiting).err)
	})
}

func TestWaitEndsWithAFinalTry(t *testing.T) {
	runScenarios(t, []scenario{
		{
			name:  "without a ticket",
			given: "lock a wait=1s; reply busy",
			steps: []step{
				{"sleep 1s", "acquire #2 w1 30s", "claim=none waiters=[write:final-try:waiting]", ""},
				{"reply busy", "", "claim=none", "lock a: ErrNotAcquired"},
			},
		},
		{
			name:  "with a ticket, before its next heartbeat",
			given: "lock a kind=fair wait=1s; reply busy",
			steps: []step{
				{"sleep 1s", "acquire #3 w1 30s ticket=#1 leave=#1", "claim=none waiters=[write:final-try:waiting]", ""},
				{"reply busy", "", "claim=none", "lock a: ErrNotAcquired"},
			},
		},
	})
}
