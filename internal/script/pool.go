package script

import (
	"cmp"
	"context"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/task"
)

// process sends one command to the server of key. If the application keeps the main pool busy, as with BLPOP, it uses a
// pipeline, for which go-redis has separate connections.
func (r *Runner) process(ctx context.Context, key string, cmd redis.Cmder) error {
	node := r.bare
	if r.cluster != nil {
		node, _ = r.cluster.MasterForKey(task.CanceledContext, key) // nil if the node is unknown
		skipCommandInfo(cmd)
	}
	isBusy := isPoolBusy(node)
	r.poolWasBusy.Store(isBusy)
	if !isBusy {
		return r.rdb.Process(ctx, cmd)
	}
	r.exec(ctx, r.rdb.Pipeline(), cmd)
	if r.cluster != nil {
		markMaybeRan([]redis.Cmder{cmd})
	}
	return cmd.Err()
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
	stats, o := node.PoolStats(), node.Options()
	size := min(o.PoolSize, cmp.Or(o.MaxActiveConns, o.PoolSize))
	return stats.IdleConns == 0 && int(stats.TotalConns) >= size && stats.PipelineStats != nil
}
