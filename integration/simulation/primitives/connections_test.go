package primitives

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
)

// The server has reached maxclients, or the password has changed. The client has one connection.
func TestOpenConnectionCarriesTheLoadIfNewOnesAreRefused(t *testing.T) {
	play(t, func(s scene) {
		c := s.Client(s.Dial(0, 20*time.Millisecond, func(o *redis.Options) { o.DialerRetries = 1 }))
		require.NoError(s, lockAndUnlock(s.Ctx, c, "first"))
		s.Link(c).Refuse(true)
		s.offer(300, 3*time.Second, time.Second, func(ctx context.Context, name string) {
			assert.NoError(s, lockAndUnlock(ctx, c, name))
		})
	})
}

func TestSilentServerIsProbedWithOneConnectionAtATime(t *testing.T) {
	play(t, func(s scene) {
		var dials atomic.Int64
		c := s.Client(s.Dial(0, bubble.RoundTrip, func(o *redis.Options) {
			dial := o.Dialer
			o.Dialer = func(ctx context.Context, network, addr string) (net.Conn, error) {
				dials.Add(1)
				return dial(ctx, network, addr)
			}
		}), holdfast.WithoutReports())
		s.Servers[0].Stall(time.Minute)
		hang := func(length time.Duration) {
			s.offer(300, length, 100*time.Millisecond, func(ctx context.Context, name string) {
				assert.Error(s, lockAndUnlock(ctx, c, name))
			})
		}
		hang(2 * time.Second)
		dials.Store(0)
		hang(6 * time.Second)
		require.InDelta(s, 4, dials.Load(), 1, "one for each read timeout")
	})
}

// The lock's batch opens the first connection, and keeps it until its WAIT times out.
func TestFirstReadIsNotDelayedByADeadReplica(t *testing.T) {
	play(t, func(s scene) {
		s.Servers[0].AddReplica(time.Millisecond).CutOff()
		c := s.Client(s.Dial(0, bubble.RoundTrip, bubble.WithTLS), holdfast.WithReplicas(1, 2*time.Second))
		locked := s.waiter(c.Lock("n"))
		time.Sleep(600 * time.Millisecond)
		start := time.Now()
		require.NoError(s, readUsage(s.Ctx, c, "q"))
		s.RequireElapsed(start, 0, 4, "the read returned")
		require.ErrorIs(s, (<-locked).Err, holdfast.ErrNotReplicated)
	})
}

func TestSlowReplyCostsNoConnectionWithTLS(t *testing.T) {
	playEach(t, 1, map[string]namedCall{
		"lock": lockAndUnlock,
		"short minimum hold time": func(ctx context.Context, c *holdfast.Client, name string) error {
			return bubble.ErrOf(c.Lock(name).TryLock(ctx, holdfast.AtLeast(time.Second), holdfast.Lease(time.Second)))
		},
		"is locked": func(ctx context.Context, c *holdfast.Client, name string) error {
			return bubble.ErrOf(c.Lock(name).IsLocked(ctx))
		},
	}, func(s scene, call namedCall) {
		rdb := s.Dial(0, bubble.RoundTrip, bubble.WithTLS)
		c := s.Client(rdb, holdfast.WithoutReports())
		require.NoError(s, call(s.Ctx, c, "first"))
		require.NoError(s, call(s.Ctx, c, "second"))
		time.Sleep(500 * time.Millisecond)

		s.Servers[0].Stall(time.Second)
		start := time.Now()
		ctx, cancel := context.WithTimeout(s.Ctx, 120*time.Millisecond)
		defer cancel()
		require.ErrorIs(s, call(ctx, c, "third"), context.DeadlineExceeded)
		s.RequireElapsed(start, 120*time.Millisecond, 0, "the call returned")
		time.Sleep(2 * time.Second)
		stats := rdb.PoolStats()
		require.EqualValues(s, s.Link(c).Connections(), stats.TotalConns+stats.PipelineStats.TotalConns, "all are still open")
	})
}

// A retry after the read timeout would find the lock free again, and the job would run twice.
func TestLostRefusalIsRetriedWithinAShortMinimumHoldTimeWithTLS(t *testing.T) {
	play(t, func(s scene) {
		least := holdfast.AtLeast(time.Second)
		p, rdb := s.DialVia(0, bubble.RoundTrip, bubble.WithTLS)
		c := s.Client(rdb)
		require.NoError(s, lockAndUnlock(s.Ctx, c, "first"))
		s.unlock(s.lock(s.Connect().Lock("job"), least))
		p.Add(faultproxy.Rule{Match: anyScript, Times: 1, Do: faultproxy.DropReply})
		require.ErrorIs(s, bubble.ErrOf(c.Lock("job").TryLock(s.Ctx, least)), holdfast.ErrNotAcquired)
	})
}

// A NAT drops the connections of a process that only runs a job now and then.
func TestShortMinimumHoldTimeSurvivesDroppedConnectionsWithTLS(t *testing.T) {
	play(t, func(s scene) {
		least, c := holdfast.AtLeast(time.Second), s.Client(s.Dial(0, 20*time.Millisecond, bubble.WithTLS))
		s.offer(1000, time.Second, time.Second, func(ctx context.Context, name string) {
			assert.NoError(s, lockAndUnlock(ctx, c, name))
		})
		require.Greater(s, s.Link(c).Connections(), 4)
		time.Sleep(time.Minute)
		s.Link(c).Drop()
		s.unlock(s.lock(s.Connect().Lock("job"), least))
		require.ErrorIs(s, bubble.ErrOf(c.Lock("job").TryLock(s.Ctx, least)), holdfast.ErrNotAcquired)
	})
}

func TestEarlyRetriesStartNoFurtherHandshake(t *testing.T) {
	play(t, func(s scene) {
		var dials atomic.Int64
		c := s.Client(s.Dial(0, bubble.RoundTrip, bubble.WithTLS, func(o *redis.Options) {
			dial := o.Dialer
			o.Dialer = func(ctx context.Context, network, addr string) (net.Conn, error) {
				dials.Add(1)
				time.Sleep(600 * time.Millisecond)
				return dial(ctx, network, addr)
			}
		}), holdfast.WithoutReports())
		locked := make(chan error)
		go func() { locked <- bubble.ErrOf(c.Lock("job").TryLock(s.Ctx, holdfast.AtLeast(time.Second))) }()
		time.Sleep(550 * time.Millisecond)
		assert.EqualValues(s, 1, dials.Load())
		require.NoError(s, <-locked)
	})
}

func TestReadsShareConnectionsDuringAStallWithTLS(t *testing.T) {
	play(t, func(s scene) {
		c := s.Client(s.Dial(0, bubble.RoundTrip, bubble.WithTLS))
		s.lock(s.Connect().Lock("held"))
		read := func(ctx context.Context, _ string) {
			isLocked, err := c.Lock("held").IsLocked(ctx)
			assert.NoError(s, err)
			assert.True(s, isLocked)
		}
		read(s.Ctx, "")
		before := s.Link(c).Connections()
		s.Servers[0].Stall(time.Second)
		s.offer(40, 2*time.Second, 3*time.Second, read)
		require.LessOrEqual(s, s.Link(c).Connections()-before, 3)

		s.Servers[0].Stall(time.Minute)
		s.offer(100, 30*time.Second, time.Second, func(ctx context.Context, _ string) {
			assert.Error(s, bubble.ErrOf(c.Lock("held").IsLocked(ctx)))
		})
		time.Sleep(30 * time.Second)
		require.NoError(s, bubble.ErrOf(c.Lock("held").IsLocked(s.Ctx)))
	})
}
