package primitives

import (
	"context"
	"maps"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
	"github.com/holdfast-go/holdfast/internal/testkit/reused"
)

// multiLocks return multi locks of the names a, b and c.
var multiLocks = map[string]func(c *holdfast.Client) holdfast.Locker{
	"flat": func(c *holdfast.Client) holdfast.Locker { return c.MultiLock(c.Lock("a"), c.Lock("b"), c.Lock("c")) },
	"nested": func(c *holdfast.Client) holdfast.Locker {
		return c.MultiLock(c.Lock("a"), c.MultiLock(c.Lock("b"), c.Lock("c")))
	},
}

// If one member of a multi lock is lost and another can't be resumed, the members that were resumed are released.
func TestPartlyResumedMultiLockIsReleased(t *testing.T) {
	playEach(t, 1, map[string]bool{"plain": false, "nested": true}, func(s scene, nested bool) {
		p, c := s.via()
		var second holdfast.Locker = c.Lock("b")
		if nested {
			second = c.MultiLock(second, c.Lock("bb"))
		}
		// Locks whose server is unknown are ordered by name.
		handle := s.detach(c.MultiLock(opaque{c.Lock("a")}, opaque{second}, opaque{c.Lock("c")}))
		require.NoError(s, s.Admin.Del(s.Ctx, "a").Err())
		p.Add(faultproxy.Rule{Match: faultproxy.All(s.sending("transfer.lua"), naming("c")), Do: faultproxy.DropRequest})
		_, err := c.Resume(s.Ctx, handle)
		require.ErrorIs(s, err, holdfast.ErrUnavailable)
		require.ErrorIs(s, err, holdfast.ErrLost)
		time.Sleep(retryReadTimeout + bubble.Moment) // a release may share its connection with a retry that is dropped
		require.Equal(s, []string{"c"}, s.keys(""), "only the last member is left to its lease")
	})
}

// A resumed member whose new owner has re-entered it can't be restored to the handle. It is released rather than
// renewed without a holder.
func TestResumedMemberThatCannotBeRestoredIsReleased(t *testing.T) {
	play(t, func(s scene) {
		p, c := s.via()
		handle := s.detach(c.MultiLock(opaque{c.Lock("a")}, opaque{c.Lock("b")}))
		p.Add(faultproxy.Rule{Match: faultproxy.All(s.sending("transfer.lua"), naming("b")), Do: faultproxy.DropRequest})
		ctx := holdfast.WithOwnerID(s.Ctx, "owner")
		call := s.blocked(func() (*holdfast.Hold, error) { return c.Resume(ctx, handle) })
		in := s.must(c.Lock("a").Lock(ctx))
		require.ErrorIs(s, (<-call).Err, holdfast.ErrUnavailable)
		time.Sleep(retryReadTimeout + bubble.Moment)
		n, err := c.Lock("a").HoldCount(ctx)
		require.NoError(s, err)
		require.Equal(s, 1, n, "the resumed hold is released")
		s.unlock(in)
		require.Equal(s, []string{"b"}, s.keys(""), "it is left to its lease")
	})
}

// If one member of a multi lock can't be detached, no member stays held.
func TestDetachOfAMultiLockFailsHalfWay(t *testing.T) {
	playEach(t, 1, multiLocks, func(s scene, multi func(*holdfast.Client) holdfast.Locker) {
		p, c := s.via(longLease)
		h := s.must(multi(c).Lock(s.Ctx))
		lost := p.Add(faultproxy.Rule{Match: faultproxy.All(anyScript, naming("b")), Do: faultproxy.DropReply})
		require.ErrorIs(s, bubble.ErrOf(h.Detach()), holdfast.ErrUncertain)
		require.Error(s, h.Context().Err())
		lost.Remove()
		time.Sleep(retryReadTimeout + bubble.Moment)
		require.Empty(s, s.keys(""))
		require.ErrorIs(s, h.Unlock(s.Ctx), holdfast.ErrNotHeld)
	})
}

// A canceled Resume restores the handle in the background. Other calls with that handle wait until it is restored.
func TestCanceledResumeCanBeRetried(t *testing.T) {
	cases := maps.Clone(multiLocks)
	cases["one"] = func(c *holdfast.Client) holdfast.Locker { return c.Lock("c") }
	playEach(t, 1, cases, func(s scene, lock func(*holdfast.Client) holdfast.Locker) {
		p, c := s.via()
		handle := s.detach(lock(c))
		arrives := make(chan struct{})
		p.Add(faultproxy.Rule{Match: faultproxy.All(s.sending("transfer.lua"), naming("c")), Do: faultproxy.HoldReply(arrives)})
		ctx, cancel := context.WithCancel(s.Ctx)
		call := s.blocked(func() (*holdfast.Hold, error) {
			return nil, reused.Pass(handle, func(handle string) error { return bubble.ErrOf(c.Resume(ctx, handle)) })
		})
		cancel()
		require.ErrorIs(s, bubble.ErrOf(s.soon(call)), context.Canceled)

		_, err := c.Resume(s.timeout(bubble.Moment), handle)
		require.ErrorIs(s, err, context.DeadlineExceeded)
		require.NotErrorIs(s, err, holdfast.ErrLost)

		again := s.blocked(func() (*holdfast.Hold, error) { return c.Resume(s.Ctx, handle) })
		close(arrives)
		h := s.must(s.soon(again))
		require.ErrorIs(s, bubble.ErrOf(c.Resume(s.Ctx, handle)), holdfast.ErrLost, "it works once")
		s.unlock(h)

		start := time.Now()
		require.NoError(s, c.Shutdown(s.Ctx))
		s.RequireElapsed(start, 0, 2, "Shutdown returned")
	})
}

// Of two concurrent Resume calls, exactly one gets the hold.
func TestOneOfTwoConcurrentResumesWins(t *testing.T) {
	play(t, func(s scene) {
		c := s.Connect()
		handle := s.detach(c.Lock("n"))
		resume := func() (*holdfast.Hold, error) { return c.Resume(s.Ctx, handle) }
		first := bubble.Async(resume)
		synctest.Wait()
		second := bubble.Async(resume)
		h := s.must(s.soon(first))
		require.ErrorIs(s, bubble.ErrOf(s.soon(second)), holdfast.ErrLost)
		s.unlock(h)
	})
}

// A renewal that races with Detach finds the lock under its new holder ID. That is not a loss: the handle is valid.
func TestDetachWhileTheHoldIsRenewed(t *testing.T) {
	play(t, func(s scene) {
		p, c := s.via()
		h := s.must(c.Lock("n").Lock(s.Ctx))
		time.Sleep(renewal - bubble.Moment)
		p.Add(faultproxy.Rule{Match: s.sending("transfer.lua"), Do: faultproxy.Delay(time.Second)})
		renewal := p.Add(faultproxy.Rule{Match: s.sending("renew.lua")})
		handle, err := h.Detach()
		require.NoError(s, err)
		require.Equal(s, 1, renewal.Hits())
		require.ErrorIs(s, context.Cause(h.Context()), holdfast.ErrReleased)
		s.unlock(s.must(s.Connect().Resume(s.Ctx, handle)))
	})
}

// A multi lock that has lost a member can't be detached; the other members are released.
func TestDetachOfAMultiLockThatLostAMember(t *testing.T) {
	playEach(t, 1, multiLocks, func(s scene, multi func(*holdfast.Client) holdfast.Locker) {
		h := s.must(multi(s.Connect()).Lock(s.Ctx))
		require.NoError(s, s.Admin.Del(s.Ctx, "b").Err())
		require.ErrorIs(s, s.ended(h.Context()), holdfast.ErrLost)
		require.ErrorIs(s, bubble.ErrOf(h.Detach()), holdfast.ErrLost)
		time.Sleep(bubble.Moment)
		require.Empty(s, s.keys(""))
		require.ErrorIs(s, h.Unlock(s.Ctx), holdfast.ErrLost)
	})
}
