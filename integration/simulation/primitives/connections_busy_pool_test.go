package primitives

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
)

// The application has taken every connection of its go-redis client, as workers in BLPOP do.
func TestBusyPoolStopsNeitherRenewalsNorCalls(t *testing.T) {
	playEach(t, 1, map[string]bool{"inline": true, "not inline": false}, func(s scene, inline bool) {
		const poolSize = 4
		rdb := s.Dial(0, bubble.RoundTrip, func(o *redis.Options) { o.PoolSize, o.ContextTimeoutEnabled = poolSize, inline })
		c := s.Client(rdb, holdfast.WithLease(time.Second))
		h, err := c.Lock("held").Lock(s.Ctx)
		require.NoError(s, err)
		for range poolSize {
			conn := rdb.Conn()
			defer conn.Close()
			require.NoError(s, conn.Ping(s.Ctx).Err())
		}
		time.Sleep(time.Minute) // before any call: an inline one would wait for a connection, with a timer that bubbles share
		require.NoError(s, h.Context().Err())

		s.pairs(c.Lock("n"), 1)
		start := time.Now()
		s.pairs(c.Lock("n"), 10)
		s.RequireElapsed(start, 0, 20, "ten pairs")
		require.NoError(s, bubble.ErrOf(c.Semaphore("permits").TrySetPermits(s.Ctx, 1)))
		require.NoError(s, bubble.ErrOf(c.Lock("held").IsLocked(s.Ctx)))
		start = time.Now()
		require.NoError(s, c.Ping(s.Ctx))
		for info, err := range c.Locks(s.Ctx, "held") {
			require.NoError(s, err)
			require.True(s, info.Held())
		}
		require.Less(s, time.Since(start), time.Second, "no command has waited for a connection")
		require.NoError(s, h.Unlock(s.Ctx))
	})
}

// trickle starts n calls of TryLock, each on its own name, a millisecond apart.
func (s scene) trickle(c *holdfast.Client, n int) *errgroup.Group {
	var calls errgroup.Group
	for i := range n {
		calls.Go(func() error { return bubble.ErrOf(c.Lock(fmt.Sprint("n", i)).TryLock(s.Ctx)) })
		time.Sleep(time.Millisecond)
	}
	return &calls
}

// limitPool makes a full main pool refuse a command. Waiting for a connection would use a timer that bubbles share.
func limitPool(conns, pipelines int) func(*redis.Options) {
	return func(o *redis.Options) { o.MaxActiveConns, o.PipelinePoolSize = conns, pipelines }
}

func TestCallsBesideABusyPoolAreServedWhenAPauseEnds(t *testing.T) {
	playEach(t, 1, map[string][]holdfast.Option{"plain": nil, "replicas": {holdfast.WithReplicas(1, time.Second)}}, func(s scene, opts []holdfast.Option) {
		const pause = 300 * time.Millisecond
		s.Servers[0].AddReplica(bubble.Instant)
		rdb := s.Dial(0, bubble.RoundTrip, limitPool(1, 0))
		conn := rdb.Conn()
		defer conn.Close()
		require.NoError(s, conn.Ping(s.Ctx).Err())
		c := s.Client(rdb, opts...)
		s.pairs(c.Lock("n"), 1)
		start, misses := time.Now(), rdb.PoolStats().Misses
		s.Servers[0].Stall(pause)
		require.NoError(s, s.trickle(c, 250).Wait())
		s.RequireElapsed(start, pause, 3, "all were served")
		require.Equal(s, misses, rdb.PoolStats().Misses, "no command has asked the main pool")
	})
}

func TestBlockedWaitsLeaveAConnectionForReleases(t *testing.T) {
	play(t, func(s scene) {
		replica := s.Servers[0].AddReplica(bubble.Instant)
		c := s.Client(s.Dial(0, bubble.RoundTrip, limitPool(3, -1)), holdfast.WithReplicas(1, time.Second), holdfast.WithoutReports())
		h := s.must(c.Lock("held").Lock(s.Ctx))
		time.Sleep(renewal - 50*time.Millisecond) // the renewal wants a connection too
		replica.CutOff()
		calls := s.trickle(c, 400)
		start := time.Now()
		s.unlock(h)
		s.RequireElapsed(start, 0, 3, "released")
		replica.Reconnect()
		require.NoError(s, calls.Wait())
	})
}

// In a process that is short of CPU time, every step of a command takes as long as its goroutine waits to run.
func TestSlowProcessKeepsItsHold(t *testing.T) {
	playEach(t, 1, map[string]int{"alone": 0, "beside other calls": 5}, func(s scene, callers int) {
		c := s.Client(s.Dial(0, bubble.RoundTrip, func(o *redis.Options) { // as holdfast.Open sets them
			o.ReadTimeout, o.DisableIdentity = retryReadTimeout, false
			o.OnConnect = func(ctx context.Context, conn *redis.Conn) error { return conn.ClientSetName(ctx, "app").Err() }
		}))
		h := s.must(c.Lock("held").Lock(s.Ctx))
		require.NoError(s, s.Admin.ScriptFlush(s.Ctx).Err())
		s.Link(c).SetRoundTrip(700 * time.Millisecond)
		ctx, cancel := context.WithTimeout(s.Ctx, 2*time.Minute)
		defer cancel()
		var others errgroup.Group
		for i := range callers {
			others.Go(func() (err error) {
				for ctx.Err() == nil {
					err = c.Lock(fmt.Sprint("n", i)).Do(ctx, func(context.Context) error { return nil })
				}
				return err
			})
		}
		<-ctx.Done()
		s.Log("the other calls ended with:", others.Wait())
		require.NoError(s, context.Cause(h.Context()))
	})
}

// Other commands would time out after 1.5 s.
func TestRenewalWaitsForAsLongAsTheClientAllows(t *testing.T) {
	play(t, func(s scene) {
		c := s.Client(s.Dial(0, bubble.RoundTrip, func(o *redis.Options) { o.ReadTimeout = 5 * time.Second }))
		h := s.must(c.Lock("held").Lock(s.Ctx))
		s.Link(c).SetRoundTrip(2 * time.Second)
		time.Sleep(2 * time.Minute)
		require.NoError(s, context.Cause(h.Context()))
	})
}
