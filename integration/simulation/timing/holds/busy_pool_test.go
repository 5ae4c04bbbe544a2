package holds

import (
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
)

// The application has taken every connection of its go-redis client, as workers in BLPOP do.
func TestBusyPoolStopsNeitherRenewalsNorCalls(t *testing.T) {
	playEach(t, map[string]bool{"inline": true, "not inline": false}, func(s scene, inline bool) {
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
