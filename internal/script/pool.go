package script

import (
	"context"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/task"
)

// process sends one command to the server of key. If the application keeps the main pool busy, as with BLPOP, it uses a
// pipeline, for which go-redis has separate connections.
func (r *Runner) process(ctx context.Context, key string, cmd redis.Cmder) error {
	isBusy := r.isPoolBusy(key)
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

// isPoolBusy reports whether all connections in the main pool for the server of key are in use.
func (r *Runner) isPoolBusy(key string) bool {
	node, _ := r.bare.(*redis.Client)
	if r.cluster != nil {
		node, _ = r.cluster.MasterForKey(task.CanceledContext, key) // nil if the node is unknown
	}
	if node == nil {
		return false
	}
	stats := node.PoolStats()
	return stats.IdleConns == 0 && int(stats.TotalConns) >= node.Options().PoolSize && stats.PipelineStats != nil
}
