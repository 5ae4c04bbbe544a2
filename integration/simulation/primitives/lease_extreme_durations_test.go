package primitives

import (
	"context"
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	leases "github.com/holdfast-go/holdfast/internal/engine/lease"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
	"github.com/holdfast-go/holdfast/rlock"
)

const century = 100 * 365 * 24 * time.Hour

// Extreme leases neither overflow nor round to zero.
func TestDeadlinesOfExtremeLeases(t *testing.T) {
	playEach(t, 1, map[string][2]time.Duration{ // requested and granted
		"shortest": {time.Millisecond, time.Millisecond}, "rounded": {1500 * time.Microsecond, 2 * time.Millisecond},
		"a day": {24 * time.Hour, 24 * time.Hour}, "capped": {2 * century, century}, "longest": {math.MaxInt64, century},
	}, func(s scene, d [2]time.Duration) {
		c, want, start := s.Client(s.Dial(0, bubble.Instant)), d[1], time.Now()
		h := s.must(c.Lock("n").TryLock(s.Context(), holdfast.Lease(d[0])))
		require.WithinDuration(s, start.Add(want-leases.Margin(want)), h.ExpiresAt(), 0)
		if want < time.Second {
			time.Sleep(want + time.Millisecond)
			require.ErrorIs(s, context.Cause(h.Context()), holdfast.ErrLost)
			require.Empty(s, s.keys(""))
			require.ErrorIs(s, h.Unlock(s.Ctx), holdfast.ErrLost)
		}
	})
}

func TestShortestLeaseIsRenewed(t *testing.T) {
	play(t, func(s scene) {
		const shortest = 30 * time.Millisecond
		h := s.must(s.Connect(holdfast.WithLease(shortest)).Lock("n").Lock(s.Ctx))
		time.Sleep(10 * shortest)
		require.NoError(s, h.Context().Err())
		s.unlock(h)
	})
}

// A wait of zero or less is a single attempt. A wait of any length ends with a release and doesn't spin.
func TestExtremeWaits(t *testing.T) {
	cases := make(map[time.Duration]time.Duration)
	for _, d := range []time.Duration{
		math.MinInt64, -1, 0, 1, 999 * time.Microsecond, time.Millisecond, 1500 * time.Microsecond,
		24 * time.Hour, 2 * century, math.MaxInt64,
	} {
		cases[d] = d
	}
	playEach(t, 1, cases, func(s scene, d time.Duration) {
		p, c := s.via()
		l, ctx := c.Lock("n"), s.Context() // without a deadline
		s.unlock(s.must(l.TryLock(ctx, holdfast.Wait(d))))
		h := s.must(s.Connect().Lock("n").Lock(ctx))
		sent := p.Add(faultproxy.Rule{Match: anyScript})
		if d < time.Hour {
			for _, try := range []func(context.Context, ...rlock.Option) (*holdfast.Hold, error){l.TryLock, l.Lock} {
				start := time.Now()
				require.ErrorIs(s, bubble.ErrOf(try(ctx, holdfast.Wait(d))), holdfast.ErrNotAcquired)
				s.RequireElapsed(start, 0, 2, "the call returned")
			}
			if d <= 0 {
				require.Equal(s, 2, sent.Hits())
			}
			return
		}
		waiter := s.blocked(func() (*holdfast.Hold, error) { return l.TryLock(ctx, holdfast.Wait(d)) })
		time.Sleep(time.Second)
		require.Equal(s, 2, sent.Hits(), "one attempt before the subscription, and one after it")
		s.unlock(h)
		s.unlock(s.must(s.soon(waiter)))
	})
}
