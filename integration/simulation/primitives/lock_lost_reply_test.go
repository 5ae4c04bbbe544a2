package primitives

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
)

// attempt is a kind of lock that uses a new holder ID for each attempt.
type attempt struct {
	script string // that acquires it
	lock   func(*holdfast.Client) holdfast.Locker
}

var attempts = map[string]attempt{
	"plain":  {"acquire.lua", lockers["plain"]},
	"fenced": {"acquire_fenced.lua", lockers["fenced"]},
	"fair":   {"acquire_fair.lua", lockers["fair"]},
	"read":   {"acquire.lua", lockers["read"]},
	"write":  {"acquire.lua", lockers["write"]},
}

// runOnlyFirstAttempt lets the first call of a script run but drops its reply, and blocks all retries.
func runOnlyFirstAttempt(s scene, p *faultproxy.Proxy, script string) (end func()) {
	p.Add(faultproxy.Rule{Match: s.sending(script), Times: 1, Do: faultproxy.DropReply})
	others := p.Add(faultproxy.Rule{Match: s.sending(script), Do: faultproxy.DropRequest})
	return func() {
		others.Remove()
		require.NotZero(s, others.Hits(), "there was a second attempt")
	}
}

// A caller gives up after several attempts. The hold of the first is released, although the last, with its own
// holder ID, never arrived.
func TestUnconfirmedFirstAttemptIsReleased(t *testing.T) {
	playEach(t, 1, attempts, func(s scene, a attempt) {
		p, c := s.via()
		end, start := runOnlyFirstAttempt(s, p, a.script), time.Now()
		call := s.blocked(func() (*holdfast.Hold, error) { return a.lock(c).TryLock(s.Ctx) })
		require.NotEmpty(s, s.holders("n"), "the first attempt has run")
		require.ErrorIs(s, (<-call).Err, holdfast.ErrUnavailable)
		s.RequireElapsed(start, commandTimeout, 0, "TryLock returned")
		end()
		time.Sleep(retryReadTimeout) // the last attempt times out
		require.Empty(s, s.holders("n"))
		s.unlock(s.must(a.lock(s.Connect()).TryLock(s.Ctx)))
	})
}

// In the same situation, a handle stays valid.
func TestUnconfirmedResumeKeepsTheHandleValid(t *testing.T) {
	playEach(t, 1, attempts, func(s scene, a attempt) {
		const limit = retryReadTimeout * 3 / 2
		p, c := s.via()
		handle := s.detach(a.lock(c))
		detached := s.holders("n")
		end, start := runOnlyFirstAttempt(s, p, "transfer.lua"), time.Now()
		require.ErrorIs(s, bubble.ErrOf(c.Resume(s.timeout(limit), handle)), context.DeadlineExceeded)
		s.RequireElapsed(start, limit, 0, "Resume returned")
		end()
		require.NotEqual(s, detached, s.holders("n"), "the first attempt has run")
		start = time.Now()
		h := s.must(c.Resume(s.Ctx, handle))
		require.Less(s, time.Since(start), retryReadTimeout, "it waits only for the attempt in flight")
		s.unlock(h)
		require.Empty(s, s.holders("n"))
	})
}

// A caller cancels a Resume. The command that restores the handle is lost once and retried.
func TestRestoringAHandleIsRetried(t *testing.T) {
	playEach(t, 1, attempts, func(s scene, a attempt) {
		p, c := s.via()
		handle := s.detach(a.lock(c))
		arrives := make(chan struct{})
		p.Add(faultproxy.Rule{Match: s.sending("transfer.lua"), Times: 1, Do: faultproxy.HoldReply(arrives)})
		back := p.Add(faultproxy.Rule{Match: s.sending("transfer.lua"), Times: 1, Do: faultproxy.DropRequest})
		ctx, cancel := context.WithCancel(s.Ctx)
		call := s.blocked(func() (*holdfast.Hold, error) { return c.Resume(ctx, handle) })
		cancel()
		require.ErrorIs(s, bubble.ErrOf(s.soon(call)), context.Canceled)
		close(arrives)
		<-back.Done()
		time.Sleep(retryReadTimeout + bubble.Moment)
		s.unlock(s.must(s.Connect().Resume(s.Ctx, handle)))
	})
}

// A fair lock is granted to a waiter whose reply is lost, and another waiter of the same client cancels. Its
// dequeue takes neither the lock nor the queue position from the first, even if connections fail for a while
// afterwards.
func TestUnconfirmedGrantSurvivesAnotherWaitersDequeue(t *testing.T) {
	playEach(t, 1, map[string]bool{"lost": false, "lost, and no connection": true}, func(s scene, cutOff bool) {
		p, c := s.via()
		held := s.must(s.Connect().FairLock("n").Lock(s.Ctx))
		ctx, leave := context.WithCancel(s.Ctx)
		defer leave()
		queue := func(ctx context.Context, c *holdfast.Client) <-chan bubble.Result {
			return s.blocked(func() (*holdfast.Hold, error) { return c.FairLock("n").Lock(ctx) })
		}
		first, second, behind := queue(s.Ctx, c), queue(ctx, c), queue(s.Ctx, s.Connect())

		lost := p.Add(faultproxy.Rule{Match: s.sending("acquire_fair.lua"), Times: 1, Do: faultproxy.DropReply})
		s.unlock(held)
		<-lost.Done()
		if cutOff {
			s.disconnect(c)
			require.ErrorIs(s, bubble.ErrOf(c.FairLock("n").TryLock(s.Ctx)), holdfast.ErrUnavailable) // the first waiter's retry has failed too
		}
		leave()
		require.ErrorIs(s, bubble.ErrOf(s.soon(second)), context.Canceled)
		s.Link(c).Refuse(false)
		time.Sleep(retryReadTimeout + bubble.Moment)
		require.Empty(s, behind)
		s.unlock(s.must(s.soon(first)))
		s.unlock(s.must(s.soon(behind)))
	})
}
