package primitives

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/internal/testkit/scripttest"
	"github.com/holdfast-go/holdfast/rlock"
)

// A waiter that is canceled before it learns of its ticket leaves neither the ticket nor a subscription.
func TestFairCancelBeforeTheReplyLeavesNothing(t *testing.T) {
	play(t, func(s scene) {
		h := take(s, s.Ctx, s.Connect().FairLock(lockName))
		p, c := connectVia(s)
		reply := make(chan struct{})
		once(s, p, "acquire_fair.lua", faultproxy.HoldReply(reply))
		ctx, cancel := context.WithCancel(s.Ctx)
		w := queue(s, ctx, c.FairLock(lockName))
		require.Len(s, tickets(s), 1)
		cancel()
		require.ErrorIs(s, w.result(), context.Canceled)
		close(reply)
		time.Sleep(2*bubble.RoundTrip + bubble.RoundTrip/10) // with the jitter of the link
		require.Empty(s, tickets(s))
		channels, err := redistest.Channels(s.Ctx, s.Admin, "{"+lockName+"}")
		require.NoError(s, err)
		require.Empty(s, channels)
		requireServed(s, h)
	})
}

// A script whose reply was lost is retried, and takes effect once: one ticket, one removal, one release.
func TestFairRetriesTakeEffectOnce(t *testing.T) {
	t.Parallel()
	for subtest, fault := range losses {
		playAs(t, subtest, func(s scene) {
			p, c := connectVia(s)
			l := c.FairLock(lockName)
			h := take(s, s.Ctx, l, rlock.Lease(time.Hour))
			// waitAndLeave cancels a waiter that has others ahead of it. The given script removes its ticket.
			waitAndLeave := func(ahead int, script string) {
				ctx, cancel := context.WithCancel(s.Ctx)
				w := queue(s, ctx, l)
				require.Len(s, tickets(s), ahead+1)
				once(s, p, script, fault)
				cancel()
				require.ErrorIs(s, w.result(), context.Canceled)
				time.Sleep(shortReadTimeout + settle)
				require.Len(s, tickets(s), ahead)
			}
			waitAndLeave(0, "dequeue.lua")

			once(s, p, "acquire_fair.lua", fault)
			first := queue(s, s.Ctx, l)
			time.Sleep(shortReadTimeout)
			second := queue(s, s.Ctx, l)
			require.LessOrEqual(s, slices.Max(expiries(s)), time.Hour+2*fairTimeout, "a ticket adds its timeout once")
			waitAndLeave(2, "acquire_fair.lua")

			once(s, p, "release_fair.lua", fault)
			s.unlock(h)
			require.ErrorIs(s, h.Unlock(s.Ctx), holdfast.ErrNotHeld)
			h = first.granted()
			time.Sleep(settle)
			requireServed(s, h, second)
		})
	}
}

// delayAcquire makes one call of a fair lock whose first request is delayed until arrive is called. The call's retry
// acquires the lock, which is then released. It returns the deadline of the delayed request.
func delayAcquire(s scene) (deadline time.Time, arrive func()) {
	s.Helper()
	p, c := connectVia(s)
	arrives, deadlines, matches := make(chan struct{}), make(chan string, 1), scripttest.Sends(s, "acquire_fair.lua")
	p.Add(faultproxy.Rule{Times: 1, Do: faultproxy.HoldRequest(arrives), Match: func(cmd []string) bool {
		if matches(cmd) {
			deadlines <- cmd[9] // after EVALSHA, hash, key count, 5 keys and holder
		}
		return matches(cmd)
	}})
	s.unlock(start(s, s.Ctx, c.FairLock(lockName), rlock.Lease(2*time.Second)).granted())
	ms, err := strconv.ParseInt(<-deadlines, 10, 64)
	require.NoError(s, err)
	return time.UnixMilli(ms), func() {
		close(arrives)
		time.Sleep(time.Microsecond)
	}
}

// A duplicate acquire that arrives long after its caller has returned can still get a free lock or a ticket, but only
// until its deadline. After that it does nothing.
func TestFairDuplicateExpiresAtItsDeadline(t *testing.T) {
	t.Parallel()
	const early = 100 * time.Millisecond
	playAs(t, "free", func(s scene) {
		deadline, arrive := delayAcquire(s)
		time.Sleep(time.Until(deadline) - early)
		arrive()
		require.InDelta(s, early, bubble.Val(s, s.Admin.PTTL(s.Ctx, lockName)), float64(time.Millisecond))
		time.Sleep(early)
		requireNothingLeft(s)
	})
	playAs(t, "busy", func(s scene) {
		deadline, arrive := delayAcquire(s)
		h := take(s, s.Ctx, s.Connect().FairLock(lockName))
		time.Sleep(time.Until(deadline) - early)
		arrive()
		require.Len(s, tickets(s), 1)
		redistest.Eventually(s, func() bool { return len(tickets(s)) == 0 }, "its client removes the ticket")
		s.RequireElapsed(deadline, 0, 3, "the ticket was removed")
		requireServed(s, h)
	})
	for _, busy := range []bool{false, true} {
		playAs(t, fmt.Sprint("expired/busy=", busy), func(s scene) {
			deadline, arrive := delayAcquire(s)
			if busy {
				take(s, s.Ctx, s.Connect().FairLock(lockName))
			}
			time.Sleep(time.Until(deadline))
			attempts, before := record(s, "acquire_fair.lua"), bubble.Val(s, s.Admin.HGetAll(s.Ctx, lockName))
			arrive()
			require.Len(s, attempts(), 1)
			require.Equal(s, before, bubble.Val(s, s.Admin.HGetAll(s.Ctx, lockName)))
			require.Empty(s, tickets(s))
		})
	}
}
