package primitives

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/rlock"
)

// The minimum hold time belongs to the lock, not to one hold. It survives nested holds, the expiry of a shorter fixed
// lease, and a transfer by handle.
func TestAtLeastOutlastsTheHold(t *testing.T) {
	t.Parallel()
	const minHold = time.Second
	atLeast := rlock.AtLeast(minHold)
	for subtest, use := range map[string]func(s scene, l rlock.Locker){
		"re-entered": func(s scene, l rlock.Locker) {
			outer := take(s, s.Ctx, l, atLeast)
			s.unlock(take(s, outer.Context(), l))
			s.unlock(outer)
		},
		"set by a nested hold": func(s scene, l rlock.Locker) {
			outer := take(s, s.Ctx, l)
			s.unlock(take(s, outer.Context(), l, atLeast))
			s.unlock(outer)
		},
		"lease expired": func(s scene, l rlock.Locker) {
			awaitLoss(s, take(s, s.Ctx, l, atLeast, rlock.Lease(minHold/10)))
		},
		"lease expired with a local waiter": func(s scene, l rlock.Locker) {
			take(s, s.Ctx, l, atLeast, rlock.Lease(minHold/10))
			requireBusy(s, s.Ctx, l, rlock.Wait(minHold/2))
		},
		"detached": func(s scene, l rlock.Locker) {
			handle, err := take(s, s.Ctx, l, atLeast).Detach()
			require.NoError(s, err)
			h, err := s.Connect().Resume(s.Ctx, handle)
			require.NoError(s, err)
			s.unlock(h)
		},
		"local handoff": func(s scene, l rlock.Locker) {
			h := take(s, s.Ctx, l, atLeast)
			w := queue(s, s.Ctx, l, rlock.Wait(minHold/2))
			s.unlock(h)
			require.ErrorIs(s, w.result(), holdfast.ErrNotAcquired)
		},
	} {
		playAs(t, subtest, func(s scene) {
			l := s.Connect().Lock(lockName)
			s.unlock(take(s, s.Ctx, l))
			began := time.Now()
			use(s, l)
			queue(s, s.Ctx, s.Connect().Lock(lockName)).granted()
			s.RequireElapsed(began, minHold, 5, "the next process acquired")
		})
	}
}

// The waiter arrives and the holder unlocks within one time slice, so only AtLeast prevents a local handoff.
func TestLocalHandoffRespectsAtLeast(t *testing.T) {
	t.Parallel()
	const minHold = time.Second
	for _, kind := range []string{"Lock", "Fenced", "Write"} {
		playAs(t, kind+"/of the holder", func(s scene) {
			l := contractKinds[kind].lock(process{s.Connect()}, lockName)
			s.unlock(take(s, s.Ctx, l))
			began := time.Now()
			h := take(s, s.Ctx, l, rlock.AtLeast(minHold))
			w := start(s, s.Ctx, l)
			synctest.Wait()
			s.unlock(h)
			w.granted()
			s.RequireElapsed(began, minHold, 5, "the local waiter acquired")
		})
		playAs(t, kind+"/of the waiter", func(s scene) {
			l := contractKinds[kind].lock(process{s.Connect()}, lockName)
			h := take(s, s.Ctx, l)
			w := start(s, s.Ctx, l, rlock.AtLeast(minHold))
			synctest.Wait()
			began := time.Now()
			s.unlock(h)
			s.unlock(w.granted())
			queue(s, s.Ctx, contractKinds[kind].lock(process{s.Connect()}, lockName)).granted()
			s.RequireElapsed(began, minHold, 5, "the next process acquired")
		})
	}
}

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
