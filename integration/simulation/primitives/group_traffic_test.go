package primitives

import (
	"context"
	"flag"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"
)

var groupSize = flag.Int("group-size", 32, "number of members that join a group at once")

func TestTrafficOfJoinsIsAboutLinear(t *testing.T) {
	t.Parallel()
	traffic := func(n int) int64 {
		var received atomic.Int64
		playSerially(t, func(s scene) {
			f, shards := s.fleet(30*time.Second), shardNames(0, *groupSize*2)
			var members []*groupMember
			for range n {
				c := s.client("member")
				s.Redis(c).AddHook(replyCounter{&received})
				members = append(members, f.joinAs(c, shards))
				time.Sleep(time.Second / time.Duration(4*n))
			}
			starts := f.requireBalanced(orderly, len(shards), members...)
			s.Logf("%d members, %d shards: %d bytes from Redis, %d starts", n, len(shards), received.Load(), starts)
		})
		return received.Load()
	}
	require.Less(t, traffic(*groupSize), 5*traffic(*groupSize/4))
}

// replyCounter is a go-redis hook that counts the bytes that a client reads.
type replyCounter struct{ received *atomic.Int64 }

func (c replyCounter) DialHook(next redis.DialHook) redis.DialHook {
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := next(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		return countingConn{conn, c.received}, nil
	}
}

func (replyCounter) ProcessHook(next redis.ProcessHook) redis.ProcessHook { return next }

func (replyCounter) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return next
}

type countingConn struct {
	net.Conn
	received *atomic.Int64
}

func (c countingConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.received.Add(int64(n))
	return n, err
}
