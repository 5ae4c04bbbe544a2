package primitives

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/rlock"
)

// hourlyBackoff is a backoff that a waiter can't sleep through unnoticed.
const hourlyBackoff = rlock.ConstantBackoff(time.Hour)

// Only one of a client's waiting goroutines sends attempts, and it backs off.
func TestSpinIsNoBusyLoop(t *testing.T) {
	play(t, func(s scene) {
		const longest = 128 * time.Millisecond // of the default backoff, which has a jitter of 50% to 100%
		const idle = 16 * longest
		h, b := s.lock(s.Connect().SpinLock("n", nil)), s.party()
		var waiters []<-chan bubble.Result
		for range 20 {
			waiters = append(waiters, s.passer(b.SpinLock("n", nil)))
		}
		time.Sleep(time.Second)
		b.sent.Reset()
		time.Sleep(idle)
		require.GreaterOrEqual(s, b.scripts(), int(idle/longest)-1)
		require.LessOrEqual(s, b.scripts(), int(2*idle/longest))
		s.unlock(h)
		for _, w := range waiters {
			s.granted(w)
		}
	})
}

// A release wakes the next waiter of the same client without a message, whatever the kind of lock.
func TestSpinNeighborIsWoken(t *testing.T) {
	playEach(t, 1, map[string]func(c *holdfast.Client) holdfast.Locker{
		"spin":  func(c *holdfast.Client) holdfast.Locker { return c.SpinLock("n", hourlyBackoff) },
		"plain": func(c *holdfast.Client) holdfast.Locker { return c.Lock("n") },
	}, func(s scene, next func(c *holdfast.Client) holdfast.Locker) {
		c := s.Connect()
		h := s.lock(c.SpinLock("n", hourlyBackoff))
		waiter := s.waiter(next(c))
		time.Sleep(bubble.Moment)
		start := time.Now()
		s.unlock(h)
		s.granted(waiter)
		s.RequireElapsed(start, 0, 2, "granted")
	})
}

// A backoff ends early when the context is done, the wait times out, or the holder's lease expires.
func TestSpinBackoffEndsEarly(t *testing.T) {
	play(t, func(s scene) {
		theirs, l := s.party().SpinLock("n", nil), s.party().SpinLock("n", hourlyBackoff)
		h := s.lock(theirs)

		ctx, cancel := context.WithCancel(s.Ctx)
		time.AfterFunc(brief, cancel)
		start := time.Now()
		_, err := l.Lock(ctx)
		require.ErrorIs(s, err, context.Canceled)
		s.RequireElapsed(start, brief, 0, "canceled")

		start = time.Now()
		_, err = l.TryLock(s.Ctx, holdfast.Wait(brief))
		require.ErrorIs(s, err, holdfast.ErrNotAcquired)
		s.RequireElapsed(start, brief, 1, "refused")

		start = time.Now()
		waiter := s.waiter(l, holdfast.Wait(brief))
		time.Sleep(bubble.Moment)
		s.unlock(h)
		h = s.granted(waiter)
		s.RequireElapsed(start, brief, 1, "granted at the final attempt")
		s.unlock(h)

		start = time.Now()
		h = s.lock(theirs, holdfast.Lease(brief))
		s.lock(l)
		s.RequireElapsed(start, brief, 3, "granted at the expiry")
		s.requireLost(h)
	})
}

// A spin lock and a plain lock of one name share their line, and so the ticket that a plain waiter leaves behind.
func TestSpinWaiterKeepsItsBackoffAfterAPlainWaiterHasLeft(t *testing.T) {
	play(t, func(s scene) {
		require.NoError(s, s.Admin.HSet(s.Ctx, lockName, "other:1", 1).Err())
		c := s.Connect()
		plain := queue(s, s.Ctx, c.Lock(lockName), rlock.Wait(time.Second))
		attempts := record(s, "acquire.lua")
		requireBusy(s, s.Ctx, c.SpinLock(lockName, rlock.ConstantBackoff(time.Hour)), rlock.Wait(3*time.Second))
		require.ErrorIs(s, plain.result(), holdfast.ErrNotAcquired)
		require.LessOrEqual(s, len(attempts()), 3)
	})
}
