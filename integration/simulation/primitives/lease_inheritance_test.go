package primitives

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/rlock"
)

// lengthenings are the ways in which a holder gives the key a longer TTL than the client's lease.
var lengthenings = map[string]func(s scene, l rlock.Locker) *rlock.Hold{
	"Extend": func(s scene, l rlock.Locker) *rlock.Hold {
		h, err := l.Lock(s.Ctx)
		require.NoError(s, err)
		require.NoError(s, h.Extend(s.Ctx, time.Hour))
		return h
	},
	"Lease": func(s scene, l rlock.Locker) *rlock.Hold {
		h, err := l.Lock(s.Ctx, rlock.Lease(time.Hour))
		require.NoError(s, err)
		return h
	},
	"a re-entry": func(s scene, l rlock.Locker) *rlock.Hold {
		h, err := l.Lock(s.Ctx)
		require.NoError(s, err)
		inner, err := l.Lock(h.Context(), rlock.Lease(time.Hour))
		require.NoError(s, err)
		require.NoError(s, inner.Unlock(s.Ctx))
		return h
	},
}

func TestNextHolderDoesNotInheritALongerLease(t *testing.T) {
	t.Parallel()
	const lease = 10 * time.Second
	for kind, lock := range map[string]func(*holdfast.Client) rlock.Locker{
		"plain":  func(c *holdfast.Client) rlock.Locker { return c.Lock("n") },
		"spin":   func(c *holdfast.Client) rlock.Locker { return c.SpinLock("n", nil) },
		"fenced": func(c *holdfast.Client) rlock.Locker { return c.FencedLock("n") },
		"fair":   func(c *holdfast.Client) rlock.Locker { return c.FairLock("n") },
		"multi":  func(c *holdfast.Client) rlock.Locker { return c.MultiLock(c.Lock("n"), c.Lock("m")) },
		"write":  func(c *holdfast.Client) rlock.Locker { return c.RWLock("n").Write() },
		"read":   func(c *holdfast.Client) rlock.Locker { return c.RWLock("n").Read() },
	} {
		for how, lengthen := range lengthenings {
			t.Run(kind+"/"+how, func(t *testing.T) {
				playSerially(t, func(s scene) {
					dies, other := s.client("dies", holdfast.WithLease(lease)), s.client("other")
					warm, err := lock(dies).Lock(s.Ctx) // loads the scripts, so that the rest fits into one time slice
					require.NoError(s, err)
					require.NoError(s, warm.Extend(s.Ctx, time.Second))
					require.NoError(s, warm.Unlock(s.Ctx))

					first, next := lengthen(s, lock(dies)), make(chan *rlock.Hold)
					go func() {
						h, err := lock(dies).Lock(s.Ctx)
						assert.NoError(s, err)
						next <- h
					}()
					synctest.Wait()
					require.NoError(s, first.Unlock(s.Ctx))
					h := <-next
					time.Sleep(time.Second)
					require.LessOrEqual(s, time.Until(h.ExpiresAt()), lease)
					s.Kill(dies)

					time.Sleep(lease)
					locked, err := lock(other).IsLocked(s.Ctx)
					require.NoError(s, err)
					require.False(s, locked, "the lock outlives the lease of the holder that died")
				})
			})
		}
	}
}

func TestReaderKeepsItsOwnExtension(t *testing.T) {
	play(t, func(s scene) {
		c, other := s.client("c"), s.client("other")
		l := c.RWLock("n").Read()
		stays, leaves := lengthenings["Extend"](s, l), lengthenings["Extend"](s, l)
		require.NoError(s, leaves.Extend(s.Ctx, 5*time.Hour))
		require.NoError(s, leaves.Unlock(s.Ctx))
		require.InDelta(s, time.Hour, time.Until(stays.ExpiresAt()), float64(time.Minute))
		ttl, err := other.RWLock("n").Read().TTL(s.Ctx)
		require.NoError(s, err)
		require.InDelta(s, time.Hour, ttl, float64(time.Second))
	})
}

func TestReaderDoesNotInheritAnExtensionThatWasNeverSent(t *testing.T) {
	play(t, func(s scene) {
		const lease = 10 * time.Second
		slow := limiterLink{lateBy: 100 * time.Millisecond}
		s.Fate = slow.fate
		l := s.client("c", holdfast.WithLease(lease)).RWLock("n").Read()
		stays, err := l.Lock(s.Ctx)
		require.NoError(s, err)
		leaves, err := l.Lock(s.Ctx)
		require.NoError(s, err)
		require.NoError(s, stays.Extend(s.Ctx, time.Second)) // loads the script

		slow.late.Store(1)
		go func() { assert.NoError(s, stays.Extend(s.Ctx, time.Second)) }()
		synctest.Wait()
		soon, cancel := context.WithTimeout(s.Ctx, 10*time.Millisecond)
		defer cancel()
		require.ErrorIs(s, leaves.Extend(soon, time.Hour), context.DeadlineExceeded)
		require.NoError(s, leaves.Unlock(s.Ctx))
		ttl, err := l.TTL(s.Ctx)
		require.NoError(s, err)
		require.LessOrEqual(s, ttl, lease)
	})
}
