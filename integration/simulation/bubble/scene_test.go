package bubble

import (
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
)

func TestProxyTakesNoTimeUnlessARuleSaysSo(t *testing.T) {
	Play(t, func(s *Scene) {
		p, rdb := s.DialVia(0, RoundTrip)
		require.NoError(s, rdb.Ping(s.Ctx).Err())
		p.Add(faultproxy.Rule{Match: faultproxy.Cmd("incr"), Times: 1, Do: faultproxy.Delay(time.Second)})
		start := time.Now()
		require.NoError(s, rdb.Incr(s.Ctx, "n").Err())
		s.RequireElapsed(start, time.Second, 1, "the delayed reply")
	})
}

func TestHeldRequestRunsAfterItsClientHasGone(t *testing.T) {
	Play(t, func(s *Scene) {
		p, rdb := s.DialVia(0, RoundTrip, func(o *redis.Options) { o.MaxRetries = -1 })
		deliver := make(chan struct{})
		p.Add(faultproxy.Rule{Match: faultproxy.Cmd("incr"), Times: 1, Do: faultproxy.HoldRequest(deliver)})
		require.Error(s, rdb.Incr(s.Ctx, "n").Err())
		require.False(s, s.Servers[0].DB().Exists("n"))
		close(deliver)
		time.Sleep(RoundTrip)
		require.Equal(s, "1", s.Admin.Get(s.Ctx, "n").Val())
		require.Zero(s, p.Conns())
	})
}

func TestScriptsAreLoaded(t *testing.T) {
	Play(t, func(s *Scene) {
		p, c := s.ConnectVia()
		resent := p.Add(faultproxy.Rule{Match: faultproxy.Cmd("eval")})
		h, err := c.Lock("a").Lock(s.Ctx)
		require.NoError(s, err)
		require.NoError(s, h.Unlock(s.Ctx))
		require.Zero(s, resent.Hits())
	})
}
