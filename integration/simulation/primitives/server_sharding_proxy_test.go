package primitives

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/internal/base/keys"
)

// shardingProxy is a go-redis hook that routes like twemproxy: a script runs on the server of its first key,
// wherever its other keys are.
type shardingProxy struct {
	shards []*redis.Client

	mu       sync.Mutex
	misroute map[string]int // how often each key was in a script that ran on the wrong server
}

func (p *shardingProxy) shardOf(key string) *redis.Client {
	return p.shards[keys.Slot(key)%len(p.shards)]
}

func (p *shardingProxy) forward(ctx context.Context, cmd redis.Cmder) error {
	args := cmd.Args()
	if cmd.Name() != "eval" && cmd.Name() != "evalsha" {
		return p.shards[0].Process(ctx, cmd)
	}
	shard := p.shardOf(args[3].(string))
	if err := shard.Process(ctx, cmd); err != nil {
		return err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, key := range args[3 : 3+args[2].(int)] {
		if p.shardOf(key.(string)) != shard {
			p.misroute[key.(string)]++
		}
	}
	return nil
}

// misroutedTwice reports whether a key was renewed again after a renewal that went to the wrong server.
func (p *shardingProxy) misroutedTwice() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, n := range p.misroute {
		if n > 1 {
			return true
		}
	}
	return false
}

func (p *shardingProxy) DialHook(next redis.DialHook) redis.DialHook { return next }

func (p *shardingProxy) ProcessHook(redis.ProcessHook) redis.ProcessHook { return p.forward }

func (p *shardingProxy) ProcessPipelineHook(redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(ctx context.Context, cmds []redis.Cmder) error {
		for _, cmd := range cmds {
			cmd.SetErr(p.forward(ctx, cmd))
		}
		return nil
	}
}

// Behind a sharding proxy, a batched renewal finds only the keys of one server. The others are renewed too, and a
// key that is really gone is still reported.
func TestRenewalBehindAShardingProxy(t *testing.T) {
	playOn(t, 2, func(s scene) {
		proxy := &shardingProxy{
			shards:   []*redis.Client{s.Dial(0, bubble.Instant), s.Dial(1, bubble.Instant)},
			misroute: make(map[string]int),
		}
		rdb := s.Dial(0, bubble.Instant)
		rdb.AddHook(proxy)
		c := s.Client(rdb)

		held := make(map[string]context.Context)
		for i := range 8 {
			name := fmt.Sprint("n", i)
			h, err := c.Lock(name + "lock").TryLock(s.Ctx)
			require.NoError(s, err)
			held[name+"lock"] = h.Context()
			h, err = c.RWLock(name + "read").Read().TryLock(s.Ctx)
			require.NoError(s, err)
			held[name+"read"] = h.Context()
			_, err = c.ExpirableSemaphore(name).TrySetPermits(s.Ctx, 1)
			require.NoError(s, err)
			permit, err := c.ExpirableSemaphore(name).TryAcquire(s.Ctx)
			require.NoError(s, err)
			held[name] = permit.Context()
		}
		gone, err := c.Lock("n").TryLock(s.Ctx)
		require.NoError(s, err)
		require.NoError(s, proxy.shardOf("n").Del(s.Ctx, "n").Err())

		s.requireLost(gone)
		require.ErrorContains(s, context.Cause(gone.Context()), "the key is gone")
		time.Sleep(lease)
		require.True(s, proxy.misroutedTwice(), "a second renewal with keys of both servers")
		for name, ctx := range held {
			require.NoError(s, context.Cause(ctx), name)
		}
	})
}
