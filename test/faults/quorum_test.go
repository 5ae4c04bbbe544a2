package faults

import (
	"context"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
	"github.com/holdfast-go/holdfast/internal/testkit/locktest"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/rlock"
)

// three is three servers, each with its own client and lock.
type three struct {
	servers []*redistest.Server
	proxies []*faultproxy.Proxy
	locks   []rlock.Locker
	quorum  *rlock.QuorumLock
}

func newThree(t *testing.T, opts ...holdfast.Option) *three {
	return threeOf(t, []*redistest.Server{redistest.Start(t), redistest.Start(t), redistest.Start(t)}, opts...)
}

func threeOf(t *testing.T, servers []*redistest.Server, opts ...holdfast.Option) *three {
	f := &three{}
	for _, srv := range servers {
		p, c := connectVia(t, srv, readTimeout(500*time.Millisecond), opts...)
		f.servers, f.proxies = append(f.servers, srv), append(f.proxies, p)
		f.locks = append(f.locks, c.Lock("quorum"))
	}
	f.quorum = rlock.Quorum(f.locks...)
	return f
}

// lockAll acquires the quorum with all members. It retries, because one may be too slow on a busy machine.
func (f *three) lockAll(t *testing.T) (h *holdfast.Hold) {
	eventually(t, "all members are acquired", func() bool {
		var err error
		h, err = f.quorum.Lock(t.Context())
		require.NoError(t, err)
		for _, l := range f.locks {
			if held, err := l.IsHeld(h.Context()); err != nil || !held {
				require.NoError(t, h.Unlock(t.Context()))
				return false
			}
		}
		return true
	})
	return h
}

// The busy error of a multi or quorum lock names the holder, as that of a single lock does.
func TestBusyCompositeNamesTheHolder(t *testing.T) {
	t.Parallel()
	f := newThree(t, holdfast.WithLabel("orders-7f9c"))
	h, other := f.lockAll(t), threeOf(t, f.servers)
	c := connect(t)
	for _, l := range []rlock.Locker{other.quorum, c.MultiLock(other.locks...), c.MultiLock(other.locks[0])} {
		_, err := l.TryLock(t.Context())
		require.ErrorIs(t, err, holdfast.ErrNotAcquired)
		assert.ErrorContains(t, err, "orders-7f9c")
	}
	require.NoError(t, h.Unlock(t.Context()))
}

// One server of three that is down, stopped or slow doesn't matter.
func TestQuorumWithoutOneServer(t *testing.T) {
	t.Parallel()
	for what, fault := range map[string]struct {
		make, mend func(f *three)
	}{
		"down":    {func(f *three) { f.servers[1].Kill() }, func(f *three) { f.servers[1].Restart() }},
		"stopped": {func(f *three) { f.servers[1].Pause() }, func(f *three) { f.servers[1].Resume() }},
		"slow": {
			func(f *three) { f.proxies[1].SetLatency(2*time.Second, 2*time.Second) },
			func(f *three) { f.proxies[1].SetLatency(0, 0) },
		},
	} {
		t.Run(what, func(t *testing.T) {
			t.Parallel()
			f := newThree(t, holdfast.WithLease(time.Minute))
			fault.make(f)
			for range 3 {
				start := time.Now()
				h, err := f.quorum.Lock(t.Context())
				require.NoError(t, err)
				require.Equal(t, "quorum", h.Name())
				_, err = f.quorum.TryLock(t.Context())
				require.ErrorIs(t, err, holdfast.ErrNotAcquired)
				require.NotErrorIs(t, err, holdfast.ErrUnavailable)
				held, err := f.quorum.IsHeld(h.Context())
				require.NoError(t, err)
				require.True(t, held)
				require.NoError(t, h.Context().Err())
				require.NoError(t, h.Unlock(t.Context()))
				require.Less(t, time.Since(start), prompt)
			}
			fault.mend(f)
			for _, i := range []int{0, 2} {
				requireNoKeys(t, f.servers[i].Client(t), "quorum")
			}
			eventually(t, "what was sent to the third is undone, too", func() bool {
				return len(remainingKeys(t, f.servers[1].Client(t), "quorum")) == 0
			})
		})
	}
}

// Without a majority of servers the acquisition fails, with a different error than for a busy lock.
func TestQuorumWithoutMajority(t *testing.T) {
	t.Parallel()
	for what, fault := range map[string]func(s *redistest.Server){
		"down": (*redistest.Server).Kill, "stopped": (*redistest.Server).Pause,
	} {
		t.Run(what, func(t *testing.T) {
			t.Parallel()
			f := newThree(t, holdfast.WithLease(time.Minute))
			h, err := f.quorum.Lock(t.Context())
			require.NoError(t, err)
			others := threeOf(t, f.servers, holdfast.WithLease(time.Minute)).quorum
			fault(f.servers[0])
			fault(f.servers[1])
			for _, wait := range []time.Duration{0, 300 * time.Millisecond} {
				_, err := others.TryLock(t.Context(), holdfast.Wait(wait))
				require.ErrorIs(t, err, holdfast.ErrUnavailable)
				require.NotErrorIs(t, err, holdfast.ErrNotAcquired)
			}
			_, err = others.IsLocked(t.Context())
			require.ErrorIs(t, err, holdfast.ErrUnavailable)
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
			defer cancel()
			_, err = others.Lock(ctx)
			require.ErrorIs(t, err, context.DeadlineExceeded)
			require.ErrorIs(t, err, holdfast.ErrUnavailable)
			require.NotErrorIs(t, err, holdfast.ErrNotAcquired)
			require.Error(t, h.Unlock(t.Context()))
			if what == "stopped" {
				f.servers[0].Resume()
				f.servers[1].Resume()
			}
			requireNoKeys(t, f.servers[2].Client(t), "quorum")
		})
	}
}

// A hold is lost with its majority, not before.
func TestQuorumIsLostWithItsMajority(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	const lease = 3 * time.Second
	f := newThree(t, holdfast.WithLease(lease))
	h := f.lockAll(t)
	require.NoError(t, f.servers[0].Client(t).Del(t.Context(), "quorum").Err())
	eventually(t, "the first member is given up", func() bool {
		held, err := f.locks[0].IsHeld(h.Context())
		return err == nil && !held
	})
	throughout(t, lease, "lost with a majority left", func() bool { return h.Context().Err() == nil && !h.ExpiresAt().IsZero() })
	require.NoError(t, f.servers[2].Client(t).Del(t.Context(), "quorum").Err())
	locktest.RequireLost(t, h)
	requireNoKeys(t, f.servers[1].Client(t), "quorum")
}

// One server has lost its member and another is unresponsive. A majority may still be held, so the hold is not
// reported as lost.
func TestQuorumWithOneLossAndOneTimeoutIsNotLost(t *testing.T) {
	t.Parallel()
	var servers []*redistest.Server
	var locks []rlock.Locker
	for range 3 {
		s := redistest.Start(t)
		servers = append(servers, s)
		c := newClient(t, s.Client(t, readTimeout(200*time.Millisecond)), holdfast.WithCommandTimeout(500*time.Millisecond))
		locks = append(locks, c.Lock(t.Name()))
	}
	h, err := rlock.Quorum(locks...).Lock(t.Context())
	require.NoError(t, err)
	require.NoError(t, servers[0].Client(t).Del(t.Context(), t.Name()).Err())
	servers[1].Pause()
	err = h.Extend(t.Context(), time.Minute)
	servers[1].Resume()
	require.NoError(t, h.Context().Err())
	require.ErrorIs(t, err, holdfast.ErrUncertain)
	require.NotErrorIs(t, err, holdfast.ErrLost)
}

func TestQuorumInvalid(t *testing.T) {
	t.Parallel()
	c, sibling := connect(t), newClient(t, redistest.For(t).Client(t, func(o *redis.Options) { o.DB = 1 }))
	n := t.Name()
	for what, ls := range map[string][]rlock.Locker{
		"none": {}, "nil": {c.Lock(n), nil}, "one client": {c.Lock(n), c.Lock(n + "2")}, "one server": {c.Lock(n), sibling.Lock(n)},
		"bad name": {c.Lock("a{")}, "one twice": {opaque{c.Lock(n)}, opaque{c.Lock(n)}},
	} {
		if what == "one twice" {
			ls[1] = ls[0]
		}
		_, err := rlock.Quorum(ls...).Lock(t.Context())
		require.ErrorIs(t, err, holdfast.ErrInvalid, what)
		require.ErrorIs(t, rlock.Quorum(ls...).Unlock(holdfast.WithOwner(t.Context())), holdfast.ErrInvalid, what)
	}
	require.Empty(t, remainingKeys(t, redistest.For(t).Client(t), n))
}

// With a bare majority, one loss ends the hold: the member that was never acquired doesn't count.
func TestQuorumLosesABareMajority(t *testing.T) {
	t.Parallel()
	f := newThree(t)
	other, err := f.locks[2].Lock(t.Context())
	require.NoError(t, err)
	ctx := holdfast.WithOwner(t.Context())
	h, err := f.quorum.Lock(ctx)
	require.NoError(t, err)
	_, err = f.locks[0].ForceUnlock(t.Context())
	require.NoError(t, err)
	locktest.RequireLost(t, h)
	require.ErrorIs(t, rlock.Quorum(f.locks...).Unlock(ctx), holdfast.ErrLost)
	require.ErrorIs(t, f.quorum.Unlock(ctx), holdfast.ErrLost)
	require.NoError(t, other.Unlock(t.Context()))
}

// Each member must find its latest hold among those that directly enclose the context, not an outer hold by way of
// another member.
func TestQuorumReentersRepeatedly(t *testing.T) {
	t.Parallel()
	f := newThree(t)
	ctx := f.lockAll(t).Context()
	for depth := 2; depth <= 5; depth++ {
		h, err := f.quorum.TryLock(ctx, holdfast.Wait(prompt))
		require.NoError(t, err, "depth %d", depth)
		ctx = h.Context()
	}
}

// Losing a minority doesn't lose the hold, and Unlock doesn't report a loss either.
func TestQuorumThatLostAMinorityIsReleased(t *testing.T) {
	t.Parallel()
	f := newThree(t)
	h := f.lockAll(t)
	ctx := h.Context()
	_, err := f.locks[0].ForceUnlock(t.Context())
	require.NoError(t, err)
	require.NoError(t, ctx.Err())
	require.NoError(t, h.Unlock(t.Context()))
	require.ErrorIs(t, context.Cause(ctx), holdfast.ErrReleased)
}
