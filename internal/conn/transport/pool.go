package transport

import (
	"cmp"
	"context"
	"math"

	"github.com/redis/go-redis/v9"
)

// go-redis has two pools for a server. Single commands use the main pool, which the application may fill. Pipelines have
// their own pool, and use the main pool when theirs is full.

// poolID selects one of those pools.
type poolID uint8

const (
	mainPool poolID = iota
	pipelinePool
	poolCount
)

// pools is how many connections go-redis opens to a server.
type pools struct {
	addr   string // as go-redis names it
	size   [poolCount]int
	total  int
	hasTLS bool
}

func poolsOf(rdb redis.UniversalClient) pools {
	node, _ := rdb.(*redis.Client)
	if node == nil {
		return pools{total: math.MaxInt}
	}
	o := node.Options()
	main, pipelines := mainPoolSize(o), max(cmp.Or(o.PipelinePoolSize, redis.DefaultPipelinePoolSize), 0)
	return pools{addr: o.Addr, size: [poolCount]int{mainPool: main, pipelinePool: pipelines}, total: max(main+pipelines, 1), hasTLS: o.TLSConfig != nil}
}

func mainPoolSize(o *redis.Options) int { return min(o.PoolSize, cmp.Or(o.MaxActiveConns, o.PoolSize)) }

// poolState is one pool at a moment.
type poolState struct {
	open, idle int
	isFull     bool   // it opens no further connection
	gets       uint32 // how often a connection was taken; it wraps around
}

func (p poolState) isExhausted() bool { return p.idle <= 0 && p.isFull }

type poolStates [poolCount]poolState

// forPipeline returns the pool from which go-redis would take the connection of a pipeline.
func (p poolStates) forPipeline() poolID {
	if p[pipelinePool].isExhausted() {
		return mainPool
	}
	return pipelinePool
}

// look returns the state of the pools of node, or false if a wrapper hides them.
func (p *pools) look(node redis.UniversalClient) (free poolStates, ok bool) {
	client, ok := node.(*redis.Client)
	if !ok {
		return free, false
	}
	state := func(id poolID, s redis.PoolStats) poolState {
		return poolState{open: int(s.TotalConns), idle: int(s.IdleConns), isFull: int(s.TotalConns) >= p.size[id], gets: s.Hits + s.Misses}
	}
	stats := client.PoolStats()
	free[mainPool], free[pipelinePool] = state(mainPool, *stats), poolState{isFull: true}
	if own := stats.PipelineStats; own != nil {
		free[pipelinePool] = state(pipelinePool, redis.PoolStats(*own))
	}
	return free, true
}

// Send sends the command that add makes to a server, outside the batches. It uses a pipeline if that gets a connection
// sooner.
func Send[C redis.Cmder](ctx context.Context, node redis.UniversalClient, add func(redis.Cmdable) C) C {
	if !prefersPipeline(Unwrap(node)) {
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
	type processor interface {
		Process(context.Context, redis.Cmder) error
	}
	cmd := newPlainCommand(ctx, args...)
	return Send(ctx, node, func(to redis.Cmdable) *redis.Cmd {
		_ = to.(processor).Process(ctx, cmd) // cmd has the error; both node and its pipeline have that method
		return &cmd.Cmd
	})
}

// prefersPipeline reports whether a single command of a single server's client should be sent as a pipeline. The main pool
// then has no idle connection, and either the pipeline pool has one, or the application fills the main pool, as with BLPOP.
func prefersPipeline(rdb redis.UniversalClient) bool {
	node, _ := rdb.(*redis.Client)
	if node == nil {
		return false
	}
	stats := node.PoolStats()
	if stats.IdleConns > 0 || stats.PipelineStats == nil {
		return false
	}
	return stats.PipelineStats.IdleConns > 0 || int(stats.TotalConns) >= mainPoolSize(node.Options())
}
