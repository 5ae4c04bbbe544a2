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
