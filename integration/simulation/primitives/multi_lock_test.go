package primitives

import (
	"context"
	"errors"
	"fmt"
	"math"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
	"github.com/holdfast-go/holdfast/rlock"
)

// wrapper turns a client's lock into a member.
type wrapper func(rlock.Locker) rlock.Locker

func unwrapped(l rlock.Locker) rlock.Locker { return l }
func wrapped(l rlock.Locker) rlock.Locker   { return opaque{l} }

var wrappers = map[string]wrapper{"plain": unwrapped, "wrapped": wrapped}

// members returns n locks, named m-0, m-1 and so on.
func (p *party) members(wrap wrapper, n int) (ls []rlock.Locker) {
	for i := range n {
		ls = append(ls, wrap(p.Lock(fmt.Sprint("m-", i))))
	}
	return ls
}

// requireFree requires that no member stays held or subscribed, long before any lease expires.
func (s scene) requireFree() {
	s.Helper()
	time.Sleep(unsubscribeTime)
	require.Empty(s, s.keys("m-"))
	require.Empty(s, s.channels())
}

// A caller that leaves while the grant is in flight leaves nothing behind.
func TestMultiCancelDuringTheGrantLeavesNothing(t *testing.T) {
	playEach(t, 1, wrappers, func(s scene, wrap wrapper) {
		c := s.party()
		for _, want := range []error{context.Canceled, context.DeadlineExceeded} {
			arrives := make(chan struct{})
			late := c.proxy.Add(faultproxy.Rule{Match: anyScript, Do: faultproxy.HoldReply(arrives)})
			ctx, cancel := context.WithTimeout(holdfast.WithOwner(s.Ctx), time.Second)
			start, ends := time.Now(), time.Second
			if errors.Is(want, context.Canceled) {
				ends /= 2
				time.AfterFunc(ends, cancel)
			}
			_, err := c.MultiLock(c.members(wrap, 3)...).Lock(ctx)
			cancel()
			require.ErrorIs(s, err, want)
			s.RequireElapsed(start, ends, 5, "returned")
			require.NotEmpty(s, s.keys("m-"), "the script ran")
			late.Remove()
			close(arrives)
			s.requireFree()
		}
	})
}

// spread is a multi lock of five members on two servers.
type spread struct {
	*rlock.MultiLock
	parties []*party
}

func (s scene) spread(wrap wrapper) spread {
	a, b := s.partyOn(0), s.partyOn(1)
	return spread{a.MultiLock(append(a.members(wrap, 2), b.members(wrap, 3)...)...), []*party{a, b}}
}

// inject applies an action to the scripts from the first to the last, counted over both servers. It returns a
// function that ends the fault and returns its hits.
func (l spread) inject(first, last int32, do faultproxy.Action) (end func() int) {
	var seen atomic.Int32
	rule := faultproxy.Rule{Do: do, Match: faultproxy.All(anyScript, func([]string) bool {
		n := seen.Add(1)
		return first <= n && n <= last
	})}
	a, b := l.parties[0].proxy.Add(rule), l.parties[1].proxy.Add(rule)
	return func() int {
		a.Remove()
		b.Remove()
		return a.Hits() + b.Hits()
	}
}

func TestMultiCanceledHalfWay(t *testing.T) {
	playEach(t, 2, wrappers, func(s scene, wrap wrapper) {
		l, arrives := s.spread(wrap), make(chan struct{})
		end := l.inject(3, 3, faultproxy.HoldReply(arrives))
		ctx, cancel := context.WithCancel(holdfast.WithOwner(s.Ctx))
		time.AfterFunc(bubble.Moment, cancel)
		_, err := l.Lock(ctx)
		require.ErrorIs(s, err, context.Canceled)
		require.Equal(s, 1, end())
		close(arrives)
		s.requireFree()
	})
}

func TestMultiOutlastsALostReply(t *testing.T) {
	playEach(t, 2, wrappers, func(s scene, wrap wrapper) {
		l := s.spread(wrap)
		end := l.inject(4, 4, faultproxy.DropReply)
		h := s.lock(l)
		require.Equal(s, 1, end())
		n, err := l.HoldCount(h.Context())
		require.NoError(s, err)
		require.Equal(s, 1, n)
		s.unlock(h)
		s.requireFree()
	})
}

func TestMultiLosesAllRepliesFromHalfWay(t *testing.T) {
	playEach(t, 2, wrappers, func(s scene, wrap wrapper) {
		l := s.spread(wrap)
		l.inject(4, math.MaxInt32, faultproxy.DropReply)
		_, err := l.TryLock(s.Ctx)
		require.ErrorIs(s, err, holdfast.ErrUnavailable)
		s.requireFree()
	})
}

func TestMultiHoldsNothingWhileItWaits(t *testing.T) {
	playEach(t, 2, wrappers, func(s scene, wrap wrapper) {
		l, blocker := s.spread(wrap), s.lock(s.partyOn(1).Lock("m-1"))
		start := time.Now()
		_, err := l.TryLock(s.Ctx, holdfast.Wait(brief))
		s.RequireElapsed(start, brief, 2, "refused")
		require.ErrorIs(s, err, holdfast.ErrNotAcquired)
		require.ErrorContains(s, err, "m-1")
		require.Equal(s, []string{"m-1"}, s.keys("m-"))

		ctx, cancel := context.WithCancel(s.Ctx)
		call := bubble.Async(func() (*holdfast.Hold, error) { return l.Lock(ctx) })
		time.Sleep(2 * bubble.Moment)
		require.Empty(s, s.keysOn(0, "m-"))
		cancel()
		require.ErrorIs(s, (<-call).Err, context.Canceled)
		s.unlock(blocker)
		s.requireFree()
	})
}

// A multi lock never succeeds while another owner holds a member, whatever the wait and the lease.
func TestMultiNeverWithoutOneMember(t *testing.T) {
	playEach(t, 1, wrappers, func(s scene, wrap wrapper) {
		c := s.party()
		l, theirs := c.MultiLock(c.members(wrap, 3)...), s.lock(s.Connect().Lock("m-1"))
		for _, wait := range []time.Duration{-1, 0, 100 * time.Millisecond} {
			for _, opts := range [][]rlock.Option{nil, {holdfast.Lease(time.Second)}} {
				for _, acquire := range []func(context.Context, ...rlock.Option) (*rlock.Hold, error){l.TryLock, l.Lock} {
					start := time.Now()
					_, err := acquire(s.Ctx, append(opts, holdfast.Wait(wait))...)
					require.ErrorIs(s, err, holdfast.ErrNotAcquired)
					// The first contact, m-0, the others, the release of m-2, m-1 again, and the release of m-0.
					s.RequireElapsed(start, max(wait, 0), 6, "refused")
					require.Equal(s, []string{"m-1"}, s.keys("m-"))
				}
			}
		}
		s.unlock(theirs)
	})
}

// A lease counts from the end of the acquisition. If the first member's lease expires before the last member is
// acquired, the call fails and nothing stays held.
func TestMultiFailsIfALeaseExpiresDuringAcquisition(t *testing.T) {
	play(t, func(s scene) {
		const delay, jitter = 250 * time.Millisecond, 250 * time.Millisecond / 20
		rdb := s.Dial(0, delay, func(o *redis.Options) { o.PipelinePoolSize = -1 })
		var connecting errgroup.Group // an extension that has to connect first gets a shorter lease
		for range 8 {
			connecting.Go(func() error { return rdb.Ping(s.Ctx).Err() })
		}
		require.NoError(s, connecting.Wait())
		c := s.Client(rdb)
		l := c.MultiLock((&party{Client: c}).members(wrapped, 5)...)
		s.unlock(s.lock(l)) // learns the role and the clock of the server
		for _, wait := range []time.Duration{0, time.Minute} {
			_, err := l.TryLock(s.Ctx, holdfast.Wait(wait), holdfast.Lease(3*delay-bubble.Moment))
			require.ErrorIs(s, err, holdfast.ErrLost)
			require.Empty(s, s.keys("m-"))
		}
		const fixed = 5 * time.Second
		start := time.Now()
		h := s.lock(l, holdfast.Lease(fixed))
		require.Greater(s, h.ExpiresAt().Sub(start), fixed-fixed/100+4*(delay-jitter), "the first member was not extended")
		s.unlock(h)
	})
}

// A fixed lease expires for all members when it does for the last one acquired, however slow the link was. An outer
// hold survives, and releasing in any order leaves nothing behind.
func TestMultiMembersExpireTogether(t *testing.T) {
	type nested struct {
		c            *party
		l            *rlock.MultiLock
		outer, inner *holdfast.Hold
	}
	playEach(t, 1, map[string]func(s scene, n nested){
		"the outer hold is released": func(s scene, n nested) {
			s.unlock(n.outer)
			s.requireFree()
			s.requireLost(n.inner)
		},
		"by the lock itself": func(s scene, n nested) {
			require.ErrorIs(s, n.l.Unlock(n.outer.Context()), holdfast.ErrLost, "that is the re-entry")
			require.NoError(s, n.l.Unlock(n.outer.Context()))
			require.ErrorIs(s, context.Cause(n.outer.Context()), holdfast.ErrReleased)
		},
		"the inner one first": func(s scene, n nested) {
			s.requireLost(n.inner)
			require.NoError(s, n.outer.Context().Err())
			s.unlock(n.outer)
		},
		"entered again, and detached": func(s scene, n nested) {
			again, err := n.l.TryLock(n.outer.Context(), holdfast.Wait(time.Second)) // for the safety margin
			require.NoError(s, err)
			s.unlock(again)
			handle, err := n.outer.Detach()
			require.NoError(s, err, "it is the only hold")
			resumed, err := n.c.Resume(s.Ctx, handle)
			require.NoError(s, err)
			s.unlock(resumed)
		},
	}, func(s scene, check func(s scene, n nested)) {
		n := nested{c: s.party()}
		n.l = n.c.MultiLock(n.c.members(wrapped, 3)...)
		n.outer = s.lock(n.l)
		n.inner = s.expireSlowly(n.outer.Context(), n.c, n.l)
		require.NoError(s, n.outer.Context().Err())
		check(s, n)
		s.requireFree()
	})
}

// expireSlowly acquires l with a fixed lease over a slow link, and returns the hold when it has expired.
func (s scene) expireSlowly(ctx context.Context, c *party, l *rlock.MultiLock) *holdfast.Hold {
	s.Helper()
	c.proxy.SetLatency(100*time.Millisecond, 100*time.Millisecond)
	h, err := l.Lock(ctx, holdfast.Lease(time.Second))
	require.NoError(s, err)
	c.proxy.SetLatency(0, 0)
	ends := h.ExpiresAt()
	<-h.Context().Done()
	s.RequireElapsed(ends, 0, 0, "expired")
	require.ErrorIs(s, context.Cause(h.Context()), holdfast.ErrLost)
	return h
}

func TestExpiredMultiLockLeavesNothing(t *testing.T) {
	play(t, func(s scene) {
		c := s.party()
		s.requireLost(s.expireSlowly(s.Ctx, c, c.MultiLock(c.members(wrapped, 3)...)))
		s.requireFree()
	})
}

// The deadline of a context that is derived from the hold's own does end an Unlock.
func TestMultiUnlockEndsAtItsCallersDeadline(t *testing.T) {
	play(t, func(s scene) {
		c, arrives := s.party(), make(chan struct{})
		l := c.MultiLock(c.members(wrapped, 3)...)
		ctx, cancel := context.WithTimeout(s.lock(l).Context(), time.Second)
		defer cancel()
		c.proxy.Add(faultproxy.Rule{Match: anyScript, Do: faultproxy.HoldReply(arrives)})
		start := time.Now()
		err := l.Unlock(ctx)
		s.RequireElapsed(start, time.Second, 0, "returned")
		close(arrives)
		require.ErrorIs(s, err, holdfast.ErrUncertain)
		require.ErrorIs(s, err, context.DeadlineExceeded)
		s.requireFree()
	})
}

// The loss of one member cancels the context of the whole hold. Unlock releases the others.
func TestMultiMemberIsLost(t *testing.T) {
	playEach(t, 1, wrappers, func(s scene, wrap wrapper) {
		c, start := s.party(), time.Now()
		h := s.lock(c.MultiLock(c.members(wrap, 3)...))
		s.del("m-1")
		<-h.Context().Done()
		s.RequireElapsed(start, renewal, 5, "lost")
		require.ErrorContains(s, context.Cause(h.Context()), "m-1")
		require.True(s, h.ExpiresAt().IsZero())
		require.Len(s, s.keys("m-"), 2, "the others are kept until the unlock")
		s.requireLost(h)
		require.Empty(s, s.keys("m-"))
		require.ErrorIs(s, h.Unlock(s.Ctx), holdfast.ErrLost)
	})
}
