package primitives

import (
	"context"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/integration/simulation/server"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
	"github.com/holdfast-go/holdfast/rlock"
)

// ackTime is the timeout of WAIT.
const ackTime = 100 * time.Millisecond

// replicated gives the server a replica, and returns a client that waits for it. Commands that are a second apart use
// different connections, as they do in a busy client.
func (s scene) replicated() (*server.Replica, *faultproxy.Proxy, *holdfast.Client) {
	p, rdb := s.DialVia(0, bubble.RoundTrip, func(o *redis.Options) { o.ConnMaxIdleTime = time.Second })
	return s.Servers[0].AddReplica(bubble.Instant), p, s.Client(rdb, holdfast.WithReplicas(1, ackTime))
}

// An unreplicated renewal doesn't extend the lease. It is retried, and if that fails the holder is notified in
// time.
func TestUnreplicatedRenewal(t *testing.T) {
	play(t, func(s scene) {
		replica, p, c := s.replicated()
		h := s.lock(c.Lock("n"))
		first, renewals := h.ExpiresAt(), p.Add(faultproxy.Rule{Match: s.sending("renew.lua")})
		replica.CutOff()
		time.Sleep(2 * renewal)
		require.Greater(s, renewals.Hits(), 2)
		require.Equal(s, first, h.ExpiresAt())
		replica.Reconnect()
		time.Sleep(renewal / 2)
		ends := h.ExpiresAt()
		require.True(s, ends.After(first))

		replica.CutOff()
		<-h.Context().Done()
		s.RequireElapsed(ends, 0, 0, "lost")
		require.ErrorIs(s, context.Cause(h.Context()), holdfast.ErrNotReplicated)
		s.requireLost(h)
	})
}

// A key that is missing on the master is a loss, whether or not replicas acknowledge.
func TestMissingKeyIsALossWithoutReplicas(t *testing.T) {
	play(t, func(s scene) {
		replica, _, c := s.replicated()
		start := time.Now()
		h := s.lock(c.Lock("n"))
		replica.CutOff()
		s.del("n")
		s.requireLost(h)
		s.RequireElapsed(start, renewal, 5, "lost")
		require.NotErrorIs(s, context.Cause(h.Context()), holdfast.ErrNotReplicated)
	})
}

// After the failure, the client stores its hold count again, without WAIT. That reply has the longer TTL.
func TestUnreplicatedExtensionDoesNotCount(t *testing.T) {
	play(t, func(s scene) {
		replica, _, c := s.replicated()
		h := s.lock(c.Lock("n"))
		ends := h.ExpiresAt()
		replica.CutOff()
		err := h.Extend(s.Ctx, time.Hour)
		require.ErrorIs(s, err, holdfast.ErrUncertain)
		require.ErrorIs(s, err, holdfast.ErrNotReplicated)
		time.Sleep(time.Second)
		require.Equal(s, ends, h.ExpiresAt())
	})
}

func TestWaitShorterThanTheReplicaTimeoutIsUndone(t *testing.T) {
	play(t, func(s scene) {
		replica, _, c := s.replicated()
		replica.CutOff()
		require.ErrorIs(s, bubble.ErrOf(c.Lock("n").TryLock(s.Ctx, holdfast.Wait(time.Millisecond))), holdfast.ErrNotReplicated)
		require.False(s, s.Servers[0].DB().Exists("n"))
	})
}

// leased is a hold or a permit.
type leased interface {
	Context() context.Context
	ExpiresAt() time.Time
}

// The primary has a longer lease than the replica, so a renewal has nothing to change. It must write all the same,
// or WAIT would succeed.
func TestRenewalOfAnUnreplicatedLeaseDoesNotCount(t *testing.T) {
	// acquisition returns what it holds, and a function that lengthens its lease on the primary.
	type acquisition func(s scene, c *holdfast.Client) (leased, func())
	cases := map[string]acquisition{"permit": func(s scene, c *holdfast.Client) (leased, func()) {
		sem := c.ExpirableSemaphore("n")
		require.NoError(s, bubble.ErrOf(sem.TrySetPermits(s.Ctx, 1)))
		p, err := sem.Acquire(s.Ctx)
		require.NoError(s, err)
		return p, func() { require.ErrorIs(s, sem.Extend(s.Ctx, p.ID(), time.Hour), holdfast.ErrNotReplicated) }
	}}
	for kind, locker := range replicatedLocks {
		for how, lengthen := range map[string]func(s scene, l rlock.Locker, h *holdfast.Hold){
			"Extend": func(s scene, _ rlock.Locker, h *holdfast.Hold) {
				require.ErrorIs(s, h.Extend(s.Ctx, time.Hour), holdfast.ErrNotReplicated)
			},
			"nested Lease": func(s scene, l rlock.Locker, h *holdfast.Hold) {
				require.ErrorIs(s, bubble.ErrOf(l.Lock(h.Context(), holdfast.Lease(time.Hour))), holdfast.ErrNotReplicated)
			},
			"PERSIST": func(s scene, _ rlock.Locker, _ *holdfast.Hold) {
				require.NoError(s, s.Admin.Persist(s.Ctx, "n").Err())
			},
		} {
			cases[kind+", "+how] = func(s scene, c *holdfast.Client) (leased, func()) {
				h := s.lock(locker(c))
				return h, func() { lengthen(s, locker(c), h) }
			}
		}
	}
	playEach(t, 1, cases, func(s scene, acquire acquisition) {
		replica, _, c := s.replicated()
		held, lengthen := acquire(s, c)
		ends := held.ExpiresAt()
		replica.CutOff()
		lengthen()
		time.Sleep(time.Until(ends) + time.Nanosecond)
		require.ErrorIs(s, context.Cause(held.Context()), holdfast.ErrLost)
	})
}

var replicatedLocks = map[string]func(*holdfast.Client) rlock.Locker{
	"plain":  func(c *holdfast.Client) rlock.Locker { return c.Lock("n") },
	"fair":   func(c *holdfast.Client) rlock.Locker { return c.FairLock("n") },
	"fenced": func(c *holdfast.Client) rlock.Locker { return c.FencedLock("n") },
	"read":   func(c *holdfast.Client) rlock.Locker { return c.RWLock("n").Read() },
	"write":  func(c *holdfast.Client) rlock.Locker { return c.RWLock("n").Write() },
}

// The first reply is lost, so the retry uses a new connection, and finds the lock already transferred.
func TestUnreplicatedDetachReturnsNoHandle(t *testing.T) {
	playEach(t, 1, replicatedLocks, func(s scene, locker func(*holdfast.Client) rlock.Locker) {
		replica, _, c := s.replicated()
		h := s.lock(locker(c))
		replica.CutOff()
		time.AfterFunc(ackTime/2, func() { s.Link(c).Cut(true) })
		require.ErrorIs(s, bubble.ErrOf(h.Detach()), holdfast.ErrNotReplicated)
		time.Sleep(time.Second)
		require.False(s, s.Servers[0].DB().Exists("n"))
	})
}

// The undo of an unreplicated grant arrives after an outage, at a server that may or may not have the grant.
func TestUndoOfAnUnreplicatedGrantKeepsTheNumberOfPermits(t *testing.T) {
	playEach(t, 1, map[string]func(*server.Replica){
		"promoted":    (*server.Replica).Promote,
		"reconnected": (*server.Replica).Reconnect,
	}, func(s scene, endPartition func(*server.Replica)) {
		replica, p, c := s.replicated()
		sem := c.Semaphore("n")
		require.NoError(s, bubble.ErrOf(sem.TrySetPermits(s.Ctx, 3)))
		replica.CutOff()
		done := make(chan error, 1)
		go func() { done <- sem.Acquire(s.Ctx, 2) }()
		time.Sleep(ackTime / 2)
		outage := p.Add(faultproxy.Rule{Match: anyScript, Do: faultproxy.Refusal("upstream failure")})
		time.Sleep(2 * commandTimeout)
		endPartition(replica)
		outage.Remove()
		require.ErrorIs(s, <-done, holdfast.ErrNotReplicated)
		require.Equal(s, "3", bubble.Val(s, s.Admin.Get(s.Ctx, "n")))
	})
}

func TestUnreplicatedDrainIsUndone(t *testing.T) {
	play(t, func(s scene) {
		replica, _, c := s.replicated()
		sem := c.Semaphore("n")
		require.NoError(s, bubble.ErrOf(sem.TrySetPermits(s.Ctx, 3)))
		replica.CutOff()
		require.ErrorIs(s, bubble.ErrOf(sem.Drain(s.Ctx)), holdfast.ErrNotReplicated)
		replica.Reconnect()
		n, err := sem.Drain(s.Ctx)
		require.NoError(s, err)
		require.EqualValues(s, 3, n)
	})
}

func TestUnreplicatedResultIsNotReplayed(t *testing.T) {
	play(t, func(s scene) {
		replica, _, c := s.replicated()
		other := s.Connect(holdfast.WithReplicas(1, ackTime))
		run := func(context.Context) ([]byte, error) {
			replica.CutOff()
			return []byte("paid"), nil
		}
		require.NoError(s, bubble.ErrOf(c.Idempotent(s.Ctx, "n", time.Hour, run)), "the work has succeeded")
		require.ErrorIs(s, bubble.ErrOf(other.Idempotent(s.Ctx, "n", time.Hour, run)), holdfast.ErrNotReplicated)
		replica.Reconnect()
		result, err := other.Idempotent(s.Ctx, "n", time.Hour, run)
		require.NoError(s, err)
		require.True(s, result.Replayed)
	})
}

// The lock has moved to a handle that nobody gets, so the hold can't continue.
func TestDetachWhoseWaitIsRejectedReleasesTheLock(t *testing.T) {
	play(t, func(s scene) {
		_, p, c := s.replicated()
		h := s.lock(c.Lock("n"))
		p.Add(faultproxy.Rule{Match: faultproxy.Cmd("wait"), Do: faultproxy.Refusal("NOPERM no permission for 'wait'")})
		require.ErrorIs(s, bubble.ErrOf(h.Detach()), holdfast.ErrUncertain)
		require.Error(s, h.Context().Err())
		time.Sleep(time.Second)
		require.False(s, s.Servers[0].DB().Exists("n"))
	})
}

func TestResumeWhoseWaitIsRejectedKeepsTheHandle(t *testing.T) {
	playEach(t, 1, replicatedLocks, func(s scene, locker func(*holdfast.Client) rlock.Locker) {
		_, p, c := s.replicated()
		handle, err := s.lock(locker(c)).Detach()
		require.NoError(s, err)
		p.Add(faultproxy.Rule{Match: faultproxy.Cmd("wait"), Do: faultproxy.Refusal("NOPERM no permission for 'wait'")})
		require.ErrorIs(s, bubble.ErrOf(c.Resume(s.Ctx, handle)), holdfast.ErrDenied)
		require.NoError(s, bubble.ErrOf(s.Connect().Resume(s.Ctx, handle)))
	})
}
