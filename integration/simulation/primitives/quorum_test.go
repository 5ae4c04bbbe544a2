package primitives

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/rlock"
)

// quorum is a lock on three servers, each with its own client.
type quorum struct {
	*rlock.QuorumLock
	parties []*party
	locks   []rlock.Locker
}

func (s scene) quorum(opts ...holdfast.Option) (q quorum) {
	for i := range s.Servers {
		p := s.partyOn(i, opts...)
		q.parties, q.locks = append(q.parties, p), append(q.locks, p.Lock("quorum"))
	}
	q.QuorumLock = rlock.Quorum(q.locks...)
	return q
}

// lockAll acquires a quorum, and waits for the members that reply after the majority.
func (s scene) lockAll(q quorum) *holdfast.Hold {
	s.Helper()
	h := s.lock(q)
	time.Sleep(bubble.Moment)
	require.Len(s, s.keys("quorum"), len(q.locks))
	return h
}

// memberTimeout is how long a quorum waits for a member with the default lease.
const memberTimeout = 500 * time.Millisecond

// outages begin or end a fault of a party's server.
var outages = map[string]func(p *party, on bool){
	"down": func(p *party, on bool) {
		p.proxy.Refuse(on)
		p.proxy.Cut()
	},
	"stopped": func(p *party, on bool) { p.proxy.Blackhole(on) },
	"slow": func(p *party, on bool) {
		var latency time.Duration
		if on {
			latency = 2 * time.Second
		}
		p.proxy.SetLatency(latency, latency)
	},
}

// The busy error of a multi or quorum lock names the holder, as that of a single lock does.
func TestBusyCompositeNamesTheHolder(t *testing.T) {
	playOn(t, 3, func(s scene) {
		h, other, c := s.lockAll(s.quorum(holdfast.WithLabel("orders-7f9c"))), s.quorum(), s.Connect()
		for _, l := range []rlock.Locker{other, c.MultiLock(other.locks...), c.MultiLock(other.locks[0])} {
			_, err := l.TryLock(s.Ctx)
			require.ErrorIs(s, err, holdfast.ErrNotAcquired)
			require.ErrorContains(s, err, "orders-7f9c")
		}
		s.unlock(h)
	})
}

func TestQuorumWithoutOneServer(t *testing.T) {
	playEach(t, 3, outages, func(s scene, outage func(*party, bool)) {
		q := s.quorum()
		outage(q.parties[1], true)
		for range 3 {
			start := time.Now()
			h := s.lock(q)
			s.RequireElapsed(start, 0, 10, "granted")
			require.Equal(s, "quorum", h.Name())
			_, err := q.TryLock(s.Ctx)
			require.ErrorIs(s, err, holdfast.ErrNotAcquired)
			require.NotErrorIs(s, err, holdfast.ErrUnavailable)
			held, err := q.IsHeld(h.Context())
			require.NoError(s, err)
			require.True(s, held)
			s.unlock(h)
			require.LessOrEqual(s, time.Since(start), memberTimeout+2*bubble.Moment)
		}
		outage(q.parties[1], false)
		time.Sleep(commandTimeout)
		require.Empty(s, s.keys("quorum"), "what was sent to the third server is undone too")
	})
}

// Without a majority of servers the acquisition fails, with a different error than for a busy lock.
func TestQuorumWithoutMajority(t *testing.T) {
	playEach(t, 3, map[string]func(*party, bool){"down": outages["down"], "stopped": outages["stopped"]}, func(s scene, outage func(*party, bool)) {
		q, others := s.quorum(), s.quorum()
		h := s.lockAll(q)
		for _, p := range slices.Concat(q.parties[:2], others.parties[:2]) {
			outage(p, true)
		}
		for _, wait := range []time.Duration{0, 300 * time.Millisecond} {
			_, err := others.TryLock(s.Ctx, holdfast.Wait(wait))
			require.ErrorIs(s, err, holdfast.ErrUnavailable)
			require.NotErrorIs(s, err, holdfast.ErrNotAcquired)
		}
		_, err := others.IsLocked(s.Ctx)
		require.ErrorIs(s, err, holdfast.ErrUnavailable)
		ctx, cancel := context.WithTimeout(s.Ctx, 2*time.Second)
		defer cancel()
		_, err = others.Lock(ctx)
		require.ErrorIs(s, err, context.DeadlineExceeded)
		require.ErrorIs(s, err, holdfast.ErrUnavailable)
		require.NotErrorIs(s, err, holdfast.ErrNotAcquired)
		require.ErrorIs(s, h.Unlock(s.Ctx), holdfast.ErrUncertain)
		require.Empty(s, s.keysOn(2, "quorum"))
	})
}

// A hold is lost with its majority, not before.
func TestQuorumIsLostWithItsMajority(t *testing.T) {
	playOn(t, 3, func(s scene) {
		q, start := s.quorum(), time.Now()
		h := s.lockAll(q)
		s.del("quorum")
		time.Sleep(lease + time.Second)
		require.NoError(s, h.Context().Err())
		require.True(s, h.ExpiresAt().After(time.Now()))
		s.Servers[2].DB().Del("quorum")
		<-h.Context().Done()
		s.RequireElapsed(start, lease+renewal, 8, "lost at the next renewal")
		s.requireLost(h)
		time.Sleep(bubble.Moment)
		require.Empty(s, s.keys("quorum"))
	})
}

// One server has lost its member and another is unresponsive. A majority may still be held, so the hold is not
// reported as lost.
func TestQuorumWithOneLossAndOneTimeoutIsNotLost(t *testing.T) {
	playOn(t, 3, func(s scene) {
		q := s.quorum()
		h := s.lockAll(q)
		s.del("quorum")
		q.parties[1].proxy.Blackhole(true)
		err := h.Extend(s.Ctx, time.Minute)
		require.NoError(s, h.Context().Err())
		require.ErrorIs(s, err, holdfast.ErrUncertain)
		require.NotErrorIs(s, err, holdfast.ErrLost)
	})
}

// With a bare majority, one loss ends the hold: the member that was never acquired doesn't count.
func TestQuorumLosesABareMajority(t *testing.T) {
	playOn(t, 3, func(s scene) {
		q, ctx := s.quorum(), holdfast.WithOwner(s.Ctx)
		other := s.lock(q.locks[2])
		h, err := q.Lock(ctx)
		require.NoError(s, err)
		_, err = q.locks[0].ForceUnlock(s.Ctx)
		require.NoError(s, err)
		synctest.Wait()
		require.Error(s, h.Context().Err())
		require.ErrorIs(s, rlock.Quorum(q.locks...).Unlock(ctx), holdfast.ErrLost)
		s.requireLost(h)
		s.unlock(other)
	})
}

// Each member must find its latest hold among those that directly enclose the context, not an outer hold by way of
// another member.
func TestQuorumReentersRepeatedly(t *testing.T) {
	playOn(t, 3, func(s scene) {
		q := s.quorum()
		ctx := s.lockAll(q).Context()
		for depth := 2; depth <= 5; depth++ {
			h, err := q.TryLock(ctx)
			require.NoError(s, err, "depth %d", depth)
			ctx = h.Context()
		}
	})
}

// Losing a minority doesn't lose the hold, and Unlock doesn't report a loss either.
func TestQuorumThatLostAMinorityIsReleased(t *testing.T) {
	playOn(t, 3, func(s scene) {
		q := s.quorum()
		h := s.lockAll(q)
		_, err := q.locks[0].ForceUnlock(s.Ctx)
		require.NoError(s, err)
		require.NoError(s, h.Context().Err())
		s.unlock(h)
		require.ErrorIs(s, context.Cause(h.Context()), holdfast.ErrReleased)
	})
}
