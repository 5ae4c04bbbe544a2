package primitives

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
)

// Unlocking a lock that isn't held is an error and changes nothing.
func TestUnlockingWhatIsNotHeld(t *testing.T) {
	play(t, func(s scene) {
		a, b := holdfast.WithOwner(s.Ctx), holdfast.WithOwner(s.Ctx)
		l, foreign := s.Connect().Lock("n"), s.Connect().Lock("n")
		refused := func(ctx context.Context, unlock func(context.Context) error, lost bool) {
			s.Helper()
			before := bubble.Val(s, s.Admin.HGetAll(s.Ctx, "n"))
			err := unlock(ctx)
			require.ErrorIs(s, err, holdfast.ErrNotHeld)
			require.Equal(s, lost, errors.Is(err, holdfast.ErrLost))
			require.Equal(s, before, bubble.Val(s, s.Admin.HGetAll(s.Ctx, "n")))
		}
		refused(a, l.Unlock, false) // never locked
		h, err := l.Lock(a)
		require.NoError(s, err)
		refused(b, l.Unlock, false)
		refused(a, foreign.Unlock, false)
		s.unlock(h)
		refused(a, l.Unlock, false) // twice
		again, err := l.Lock(a)
		require.NoError(s, err)
		refused(a, h.Unlock, false) // twice, while its owner has another hold
		s.unlock(again)

		h, err = l.Lock(a, holdfast.Lease(time.Second))
		require.NoError(s, err)
		time.Sleep(time.Second)
		refused(a, l.Unlock, true)
		refused(a, h.Unlock, true)
	})
}

// The waiter is woken at once, and the holder learns of the loss at its next renewal.
func TestForceUnlockWakesAWaiter(t *testing.T) {
	play(t, func(s scene) {
		a, b, c, locked := s.party(), s.party(), s.party(), time.Now()
		h := s.lock(a.Lock("n"))
		waiter := s.waiter(b.Lock("n"))
		time.Sleep(brief)
		start := time.Now()
		opened, err := c.Lock("n").ForceUnlock(s.Ctx)
		require.NoError(s, err)
		require.True(s, opened)
		theirs := s.granted(waiter)
		s.RequireElapsed(start, 0, 3, "granted")
		s.requireLost(h)
		s.RequireElapsed(locked, renewal, 4, "lost")
		s.unlock(theirs)
	})
}

// A named owner is identified by its ID, not by its context.
func TestLossIsRememberedByID(t *testing.T) {
	play(t, func(s scene) {
		l := s.Connect().Lock("n")
		h, err := l.Lock(holdfast.WithOwnerID(s.Ctx, "7"), holdfast.Lease(time.Second))
		require.NoError(s, err)
		<-h.Context().Done()
		err = l.Unlock(holdfast.WithOwnerID(s.Ctx, "7"))
		require.ErrorIs(s, err, holdfast.ErrNotHeld)
		require.ErrorIs(s, err, holdfast.ErrLost)
	})
}

// A waiter that is canceled at any moment after the release gets either the lock or an error.
func TestCanceledAtTheRelease(t *testing.T) {
	play(t, func(s scene) {
		a, b := s.party().Lock("n"), s.party().Lock("n")
		var won, canceled int
		for after := time.Duration(0); after < 3*bubble.RoundTrip; after += bubble.RoundTrip / 8 {
			h := s.lock(a)
			ctx, cancel := context.WithCancel(holdfast.WithOwner(s.Ctx))
			waiter := bubble.Async(func() (*holdfast.Hold, error) { return b.Lock(ctx) })
			time.Sleep(bubble.Moment)
			n, err := b.HoldCount(ctx)
			require.NoError(s, err)
			require.Zero(s, n)
			time.AfterFunc(after, cancel)
			s.unlock(h)
			if r := <-waiter; r.Err != nil {
				canceled++
				require.ErrorIs(s, r.Err, context.Canceled)
			} else {
				won++
				require.Equal(s, "1", bubble.Val(s, s.Admin.HGet(s.Ctx, "n", r.Hold.Owner())))
				s.unlock(r.Hold)
			}
			time.Sleep(bubble.Moment)
			require.False(s, s.Servers[0].DB().Exists("n"), "canceled after %v", after)
		}
		require.Positive(s, won)
		require.Positive(s, canceled)
	})
}
