package waits

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
	"github.com/holdfast-go/holdfast/rlock"
)

// Each side of a read-write lock lasts as long as its longest hold. Nothing after the grant shortens a minimum hold
// time.
func TestMinimumTimeOfAReadWriteLock(t *testing.T) {
	type variant struct{ write, resume bool }
	playEach(t, 1, map[string]variant{
		"read, extended": {false, false}, "read, resumed": {false, true}, "write, extended": {true, false}, "write, resumed": {true, true},
	}, func(s scene, v variant) {
		const least = 2500 * time.Millisecond
		c, other, start := s.party(), s.party(), time.Now()
		var l holdfast.Locker = c.RWLock("n").Read()
		if v.write {
			l = c.RWLock("n").Write()
		}
		h := s.lock(l, rlock.AtLeast(least), rlock.Lease(500*time.Millisecond))
		if v.resume {
			handle, err := h.Detach()
			require.NoError(s, err)
			_, err = s.Connect().Resume(s.Ctx, handle, rlock.Lease(300*time.Millisecond))
			require.NoError(s, err)
		} else {
			require.NoError(s, h.Extend(s.Ctx, 600*time.Millisecond))
			require.NoError(s, c.Close())
		}
		s.lock(other.RWLock("n").Write())
		s.RequireElapsed(start, least, 6, "granted")
	})
}

// The first member's lease expires before the last member replies.
func TestMinimumTimeOfAMultiLockThatTookTooLong(t *testing.T) {
	play(t, func(s scene) {
		c := s.party()
		c.proxy.Add(faultproxy.Rule{Match: s.acquiring("m-b"), Do: faultproxy.Delay(500 * time.Millisecond)})
		_, err := c.MultiLock(c.Lock("m-a"), c.Lock("m-b")).TryLock(s.Ctx, rlock.AtLeast(time.Hour), rlock.Lease(300*time.Millisecond))
		require.ErrorIs(s, err, holdfast.ErrLost)
		time.Sleep(time.Second)
		require.Empty(s, s.keys("m-"))
	})
}

// A lock is force-unlocked during its minimum hold time, and the reply to that client's next caller is lost.
func TestMinimumTimeEndsWithForce(t *testing.T) {
	play(t, func(s scene) {
		c := s.party()
		h := s.lock(c.Lock("n"), rlock.AtLeast(time.Hour))
		next := s.waiter(c.Lock("n"), holdfast.Wait(poll))
		s.unlock(h)
		time.Sleep(bubble.Moment)
		require.Empty(s, next)
		c.proxy.Add(faultproxy.Rule{Match: s.acquiring("n"), Times: 1, Do: faultproxy.DropReply})
		opened, err := s.Connect().Lock("n").ForceUnlock(s.Ctx)
		require.NoError(s, err)
		require.True(s, opened)
		s.unlock(s.granted(next))
	})
}

// A delayed request, or a server whose clock is ahead, gives the key a shorter TTL. If the process dies, the name
// still stays reserved for the minimum hold time. For a multi lock that time starts when all members are acquired.
func TestMinimumTimeSurvivesADelayedAcquire(t *testing.T) {
	play(t, func(s scene) {
		const least, late = 20 * time.Second, 1400 * time.Millisecond
		c := s.party(holdfast.WithLease(3 * time.Second))
		arrives := make(chan struct{})
		c.proxy.Add(faultproxy.Rule{Match: s.acquiring("b"), Do: faultproxy.HoldRequest(arrives)})
		time.AfterFunc(late, func() { close(arrives) })
		s.lock(c.MultiLock(c.Lock("a"), c.Lock("b")), rlock.AtLeast(least))
		time.Sleep(bubble.Moment)
		for _, name := range []string{"a", "b"} {
			require.GreaterOrEqual(s, bubble.Val(s, s.Admin.PTTL(s.Ctx, name)), least-2*bubble.Moment, name)
		}
	})
}

// After a Detach without a reply, the hold has ended. It is released in the background, but not before its minimum
// hold time.
func TestMinimumTimeSurvivesAnUnconfirmedDetach(t *testing.T) {
	play(t, func(s scene) {
		c := s.party()
		h := s.lock(c.Lock("n"), rlock.AtLeast(time.Hour))
		lost := c.proxy.Add(faultproxy.Rule{Match: s.sending("transfer.lua"), Do: faultproxy.CloseAfterForward})
		_, err := h.Detach()
		require.ErrorIs(s, err, holdfast.ErrUncertain)
		lost.Remove()
		time.Sleep(script.MaxBackoff + bubble.Moment)
		holders := bubble.Val(s, s.Admin.HKeys(s.Ctx, "n"))
		require.Len(s, holders, 1)
		require.Regexp(s, `^done\.`, holders[0])
		require.Greater(s, bubble.Val(s, s.Admin.PTTL(s.Ctx, "n")), time.Hour-2*commandTimeout)
	})
}

// An attempt that waited for the read timeout would be retried after a short minimum hold time, and run the job
// twice.
func TestLostBusyReplyIsRetriedWithinTheMinimumTime(t *testing.T) {
	play(t, func(s scene) {
		c := s.party()
		c.proxy.Add(faultproxy.Rule{Match: s.acquiring("n"), Times: 1, Do: faultproxy.DropReply})
		job := func(l holdfast.Locker) error { return l.Do(s.Ctx, nothing, rlock.Wait(0), rlock.AtLeast(time.Second)) }
		require.NoError(s, job(s.Connect().Lock("n")))
		require.ErrorIs(s, job(c.Lock("n")), holdfast.ErrNotAcquired)
	})
}

// Early retries don't prevent the reply of a distant server from being received.
func TestShortMinimumTimeOnASlowLink(t *testing.T) {
	play(t, func(s scene) {
		h, err := s.Client(s.Dial(0, 200*time.Millisecond)).Lock("n").TryLock(s.Ctx, rlock.AtLeast(time.Second))
		require.NoError(s, err)
		s.unlock(h)
	})
}
