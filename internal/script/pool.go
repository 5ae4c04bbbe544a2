package script

import (
	"cmp"
	"context"
	"math"

	"github.com/redis/go-redis/v9"
)

// go-redis has two pools for a server. Single commands use the main pool, which the application may fill. Pipelines have
// their own pool, and use the main pool when theirs is full.

// pools is how many connections go-redis opens to a server.
type pools struct {
	addr             string // as go-redis names it
	pipelines, total int
}

func poolsOf(rdb redis.UniversalClient) pools {
	node, _ := rdb.(*redis.Client)
	if node == nil {
		return pools{pipelines: math.MaxInt, total: math.MaxInt}
	}
	o := node.Options()
	pipelines := max(cmp.Or(o.PipelinePoolSize, redis.DefaultPipelinePoolSize), 0)
	return pools{addr: o.Addr, pipelines: pipelines, total: max(pipelines+mainPoolSize(o), 1)}
}

func mainPoolSize(o *redis.Options) int { return min(o.PoolSize, cmp.Or(o.MaxActiveConns, o.PoolSize)) }

// hasConnLocked reports whether b would get a connection without waiting, and without taking one that others need.
func (s *server) hasConnLocked(b *batch) bool {
	inFlight, ofClass := s.batches.inFlight(), s.batches.byClass[b.class].inFlight
	switch {
	case inFlight >= s.pools.total:
		return false
	case ofClass == 0:
		return true
	case b.class == replicated && ofClass >= s.pools.total-1: // the last one is for releases
		return false
	case b.class == replicated && ofClass >= s.pools.pipelines-1:
		return !isPoolBusy(s.node)
	}
	return b.isUrgent || inFlight < s.pools.pipelines-1 || !isPoolBusy(s.node)
}

// Send sends the command that add makes to a server, like process. It is for the commands that need no Runner.
func Send[C redis.Cmder](ctx context.Context, node redis.Cmdable, add func(redis.Cmdable) C) C {
	if rdb, ok := node.(redis.UniversalClient); !ok || !isPoolBusy(Unwrap(rdb)) {
		return add(node)
	}
	pipe := node.Pipeline()
	cmd := add(pipe)
	if _, err := pipe.Exec(ctx); cmd.Err() == nil {
		cmd.SetErr(err) // of a hook
	}
	return cmd
}

// SendArgs is Send for a command that has no method.
func SendArgs(ctx context.Context, node redis.UniversalClient, args ...any) *redis.Cmd {
	return Send(ctx, node, func(to redis.Cmdable) *redis.Cmd {
		if pipe, ok := to.(redis.Pipeliner); ok {
			return pipe.Do(ctx, args...)
		}
		return node.Do(ctx, args...)
	})
}

// isPoolBusy reports whether all connections in the main pool of a single server's client are in use.
func isPoolBusy(rdb redis.UniversalClient) bool {
	node, _ := rdb.(*redis.Client)
	if node == nil {
		return false
	}
	stats := node.PoolStats()
	return stats.IdleConns == 0 && int(stats.TotalConns) >= mainPoolSize(node.Options()) && stats.PipelineStats != nil
}

// wouldConnect reports whether go-redis would open a connection for a pipeline or a single command.
func (s *server) wouldConnect(isPipeline bool) bool {
	node, _ := s.node.(*redis.Client)
	if node == nil {
		return false
	}
	stats := node.PoolStats()
	if own := stats.PipelineStats; isPipeline && own != nil && (own.IdleConns > 0 || int(own.TotalConns) < s.pools.pipelines) {
		return own.IdleConns == 0
	}
	return stats.IdleConns == 0 && int(stats.TotalConns) < mainPoolSize(node.Options())
}

// isOnlyMainPoolIdle reports whether a single command would find an idle connection, while a pipeline would have to dial.
func isOnlyMainPoolIdle(rdb redis.UniversalClient) bool {
	node, _ := rdb.(*redis.Client)
	if node == nil {
		return false
	}
	stats := node.PoolStats()
	return stats.IdleConns > 0 && stats.PipelineStats != nil && stats.PipelineStats.IdleConns == 0
}
