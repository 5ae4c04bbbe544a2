package primitives

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
)

const (
	distant = 50 * time.Millisecond // a round trip
	query   = 2 * distant           // work in the innermost layer, during which Redis gets the count
)

type layer = func(context.Context) error

// inside returns a layer that runs inner under each of the locks, outermost first.
func inside(inner layer, locks ...holdfast.Locker) layer {
	if len(locks) == 0 {
		return inner
	}
	return func(ctx context.Context) error { return locks[0].Do(ctx, inside(inner, locks[1:]...)) }
}

func seats(c *holdfast.Client, n int) (locks []holdfast.Locker) {
	for i := range n {
		locks = append(locks, c.Lock(fmt.Sprintf("seat:%05d", i)))
	}
	return locks
}

// nesting is an outer lock, and one that re-enters it.
type nesting func(c *holdfast.Client) (outer, inner holdfast.Locker)

func nestings() map[string]nesting {
	all := map[string]nesting{
		"read in write": func(c *holdfast.Client) (_, _ holdfast.Locker) { return c.RWLock("n").Write(), c.RWLock("n").Read() },
		"member":        func(c *holdfast.Client) (_, _ holdfast.Locker) { return c.MultiLock(seats(c, 4)...), seats(c, 4)[2] },
		"multi": func(c *holdfast.Client) (_, _ holdfast.Locker) {
			return c.MultiLock(seats(c, 5)...), c.MultiLock(seats(c, 4)...)
		},
	}
	for _, kind := range []string{"plain", "spin", "fair", "fenced", "read", "write"} {
		all[kind] = func(c *holdfast.Client) (_, _ holdfast.Locker) {
			l := primitive{kind: kind, name: "n"}.lock([]*holdfast.Client{c})
			return l, l
		}
	}
	return all
}

// The client has WithReplicas, and the outage lasts until most of the lease is over.
func TestReentryDoesNotWaitDuringAnOutage(t *testing.T) {
	playEach(t, 1, nestings(), func(s scene, nest nesting) {
		s.Servers[0].AddReplica(bubble.Instant)
		c := s.Connect(holdfast.WithReplicas(1, ackTime))
		outer, inner := nest(c)
		h := s.lock(outer)
		s.Link(c).Silence()
		for range 4 {
			start := time.Now()
			require.NoError(s, inner.Do(h.Context(), func(context.Context) error { time.Sleep(query); return nil }))
			require.Equal(s, query, time.Since(start))
			time.Sleep(lease / 6)
		}
		s.Link(c).Speak(0)
		time.Sleep(lease)
		require.NoError(s, h.Context().Err())
		s.unlock(h)
		require.False(s, must(outer.IsLocked(s.Ctx)))
	})
}

func TestOuterHoldReportsALossThatAReentryHasNotSeen(t *testing.T) {
	playEach(t, 1, nestings(), func(s scene, nest nesting) {
		outer, inner := nest(s.Connect())
		err := outer.Do(s.Ctx, func(ctx context.Context) error {
			require.NoError(s, s.Admin.FlushAll(s.Ctx).Err())
			return inner.Do(ctx, nothing)
		})
		require.ErrorIs(s, err, holdfast.ErrLost)
	})
}

func TestReentryIsHeldBeforeRedisCountsIt(t *testing.T) {
	playEach(t, 1, nestings(), func(s scene, nest nesting) {
		outer, inner := nest(s.Connect())
		require.NoError(s, inside(func(ctx context.Context) error {
			require.True(s, must(inner.IsHeld(ctx)))
			require.NoError(s, s.Admin.FlushAll(s.Ctx).Err())
			require.False(s, must(inner.IsHeld(ctx)))
			return nil
		}, inner)(s.lock(outer).Context()))
	})
}

// Redis hasn't counted the second write when the first ends, and must not take the remaining read for a downgrade.
func TestWriteReentryKeepsReadersOutAfterTheOuterWriteEnds(t *testing.T) {
	play(t, func(s scene) {
		l, other := s.Connect().RWLock("n"), s.Connect().RWLock("n")
		ctx := holdfast.WithOwner(s.Ctx)
		first, read, second := s.must(l.Write().Lock(ctx)), s.must(l.Read().Lock(ctx)), s.must(l.Write().Lock(ctx))
		s.unlock(first)
		_, err := other.Read().TryLock(s.Ctx)
		require.ErrorIs(s, err, holdfast.ErrNotAcquired)

		s.unlock(second) // the last write hold, whose release waits
		require.Equal(s, "read", bubble.Val(s, s.Admin.HGet(s.Ctx, "n", "mode")))
		_, err = other.Write().TryLock(s.Ctx)
		require.ErrorIs(s, err, holdfast.ErrNotAcquired)
		s.unlock(s.must(other.Read().TryLock(s.Ctx)), read)
	})
}

// Redis has never heard of the read when Detach is called.
func TestDetachOfAReadWaitsForTheDowngrade(t *testing.T) {
	play(t, func(s scene) {
		c := s.party()
		l, ctx := c.RWLock("n"), holdfast.WithOwner(s.Ctx)
		write := s.must(l.Write().Lock(ctx))
		c.disconnect()
		read := s.must(l.Read().Lock(ctx))
		require.ErrorIs(s, write.Unlock(s.Ctx), holdfast.ErrUncertain)
		time.AfterFunc(time.Millisecond, c.reconnect)
		s.unlock(s.must(s.Connect().Resume(s.Ctx, must(read.Detach()))))
		require.Empty(s, s.keys("n"))
	})
}
