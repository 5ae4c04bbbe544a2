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
	"github.com/holdfast-go/holdfast/internal/engine/sched"
)

// The two readers share one holder ID, so neither can be transferred alone.
func TestDetachFailsIfAnotherReaderIsGrantedMeanwhile(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		first, err := s.lock(s.reader).Lock(t.Context())
		require.NoError(t, err)
		proceed := make(chan struct{})
		s.setFault(func(string) error { <-proceed; return nil })
		second := start(func() (hold.Impl, error) { return s.lock(s.reader).Lock(t.Context()) })
		synctest.Wait()
		detached := start(func() (hold.Impl, error) {
			_, err := first.Detach()
			return nil, err
		})
		synctest.Wait()
		close(proceed)
		got := <-second
		require.NoError(t, got.err)
		require.ErrorIs(t, (<-detached).err, errs.ErrInvalid)
		require.NoError(t, first.Unlock(t.Context()))
		require.NoError(t, got.hold.Unlock(t.Context()))
	})
}

// After a local handoff, the next holder detaches before Redis has confirmed the release. That the handle has the
// lock then is no loss.
func TestUnlockSucceedsIfTheNextHolderDetachesFirst(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		first, err := s.lock(s.plain).Lock(t.Context())
		require.NoError(t, err)
		second := start(func() (hold.Impl, error) { return s.lock(s.plain).Lock(t.Context()) })
		proceed := make(chan struct{})
		s.setFault(func(string) error { <-proceed; return nil })
		extended := start(func() (hold.Impl, error) { return nil, first.Extend(t.Context(), time.Second) })
		synctest.Wait()
		unlocked := start(func() (hold.Impl, error) { return nil, first.Unlock(t.Context()) })
		got := <-second
		require.NoError(t, got.err)
		detached := start(func() (hold.Impl, error) {
			_, err := got.hold.Detach()
			return nil, err
		})
		synctest.Wait()
		close(proceed)
		require.NoError(t, (<-detached).err)
		require.NoError(t, (<-unlocked).err)
		<-extended
	})
}

// The transfer ran but its reply is lost, so the handle holds the lock. The next waiter must acquire from Redis.
func TestAbortedDetachDoesNotHandTheLockOff(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		s.CommandTimeout = sched.Slice(0) / 2
		h, err := s.lock(s.plain).Lock(t.Context())
		require.NoError(t, err)
		next := start(func() (hold.Impl, error) { return s.lock(s.plain).Lock(t.Context()) })
		synctest.Wait()
		const holder = "x:detached:0"
		s.setFault(func(name string) error {
			s.setFault(nil)
			s.setHolder(holder, s.Lease)
			return dropCommand(name)
		})
		require.ErrorIs(t, h.RestoreHandle(hold.Handle{Kind: "plain", HolderID: holder}.String()), errs.ErrUncertain)
		got := <-next
		require.NoError(t, got.err)
		require.NotEqual(t, holder, s.holder())
		s.CommandTimeout = time.Second
		require.NoError(t, got.hold.Unlock(t.Context()))
	})
}

func TestHandleStaysValidIfResumeIsCanceledAsItIsGranted(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		const holder = "x:detached:0"
		e, now, resume := s.entry(t), time.Now(), s.request(s.plain)
		resume.resume.holderID = holder
		e.lock()
		w := e.enqueueLocked(now, resume)
		c := e.acquireCommandLocked(now, w)
		s.setHolder(c.args.HolderID, s.Lease)
		e.handleReplyLocked(now, c, script.Reply{SentAt: now}, result{code: codeOK, ttl: s.Lease})
		next := e.enqueueLocked(now, s.request(s.plain))
		err := e.cancelWaiterLocked(now, w, context.Canceled)
		e.unlock()
		require.NotNil(t, w.grant)
		require.ErrorIs(t, err, context.Canceled)
		time.Sleep(time.Second)
		require.Equal(t, holder, s.holder())
		<-next.done
		require.ErrorIs(t, next.err, errs.ErrNotAcquired)
	})
}

func TestTransferIsIndependentOfTheClaimState(t *testing.T) {
	runScenarios(t, []scenario{
		{
			name:  "a restore runs while the claim is none",
			given: "resume a",
			steps: []step{
				{"cancel a", "", "claim=none transfer=restore", "resume a: canceled"},
				{"reply not-sent", "transfer #1 w1 30s to handle", "claim=none transfer=restore", ""},
				{"reply not-held", "", "claim=none", ""},
			},
		},
		{
			name:  "a restore replaces the release of an uncertain claim",
			given: "resume a; cancel a",
			steps: []step{
				{"reply timeout", "transfer #1 w1 30s to handle", "claim=uncertain(maybe released) transfer=restore", ""},
				{"reply ok", "", "claim=none", ""},
			},
		},
		{
			name: "a Resume without enough replicas fails after the restore",
			steps: []step{
				{"resume a", "acquire #1 w1 30s from handle", "claim=none waiters=[write:try-once:waiting]", ""},
				{"reply not-replicated", "transfer #1 w1 30s to handle", "claim=uncertain(maybe released) transfer=restore", ""},
				{"reply ok", "", "claim=none", "resume a: ErrNotReplicated"},
			},
		},
		{
			name:  "a restore doesn't replace a detach",
			given: "lock a kind=read; reply ok; resume b kind=read; detach a; unlock a",
			steps: []step{
				{"cancel b", "", "claim=owned(unsynced) pending=[release] transfer=detach", "resume b: canceled"},
			},
		},
		{
			name:  "a Resume that fails after an attempt without a reply restores its handle",
			given: "resume a; reply timeout",
			steps: []step{
				{"reply rejected", "transfer #2 w1 30s to handle", "claim=uncertain(maybe released) transfer=restore", ""},
				{"reply ok", "", "claim=none", "resume a: ErrDenied"},
			},
		},
		{
			name:  "an acquire doesn't replace the release of an aborted detach",
			given: "lock a; reply ok; lock b; detach a; sleep 3s; reply timeout",
			steps: []step{
				{"reply timeout", "", "claim=uncertain(maybe released) waiters=[write:blocking:waiting]", ""},
				{"sleep 1s", "release #1", "claim=uncertain(maybe released) waiters=[write:blocking:waiting]", ""},
			},
		},
		{
			name:  "a rejected detach leaves the claim owned",
			given: "lock a; reply ok; detach a",
			steps: []step{
				{"reply rejected", "", "claim=owned(w1 r0) grants=[write:active]", "detach a: ErrDenied"},
			},
		},
		{
			name:  "a detach without a reply ends in a release",
			given: "lock a; reply ok; detach a",
			steps: []step{
				{"sleep 3s", "", "claim=owned(w1 r0)", "detach a: ErrUncertain"},
				{"reply timeout", "release #1", "claim=uncertain", ""},
			},
		},
	})
}

// A Resume is granted, but canceled before its caller receives the grant. The acquire of another reader is in
// flight by then. Both share one holder ID, which the restore is about to move to the handle.
func TestNothingIsGrantedDuringARestore(t *testing.T) {
	runInBubble(t, func(t *testing.T, s *fakeRedis) {
		e, now, resume := s.entry(t), time.Now(), s.request(s.reader)
		resume.resume.holderID = "x:detached:0"
		granted := result{code: codeOK, ttl: s.Lease}
		e.lock()
		defer e.unlock()
		resumer := e.enqueueLocked(now, resume)
		e.handleReplyLocked(now, e.acquireCommandLocked(now, resumer), script.Reply{SentAt: now}, granted)
		reader := e.enqueueLocked(now, s.request(s.reader))
		inFlight := e.acquireCommandLocked(now, reader)
		require.ErrorIs(t, e.cancelWaiterLocked(now, resumer, context.Canceled), context.Canceled)

		e.handleReplyLocked(now, inFlight, script.Reply{SentAt: now}, granted)
		require.Equal(t, "claim=owned(w0 r2) waiters=[read:try-once:waiting] transfer=restore", e.String())
	})
}
