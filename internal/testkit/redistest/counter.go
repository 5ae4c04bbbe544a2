package redistest

import (
	"context"
	"fmt"
	"maps"
	"strings"
	"sync"

	"github.com/redis/go-redis/v9"
)

// setup lists the commands that go-redis sends on every new connection. Their number depends on the pool, so Total
// excludes them.
var setup = map[string]bool{"hello": true, "client": true, "auth": true, "select": true, "info": true}

// CommandCounter is a go-redis hook that counts a client's commands by lower-case name, including each command of a
// pipeline. Unlike INFO commandstats, it does not count the commands that scripts call.
//
// Hooks run above the retries and redirections of go-redis, so a retried command counts once. The MULTI and EXEC of
// a TxPipeline count like other commands. Pub/sub commands bypass hooks; count those at the server.
//
// Add it with Install or AddHook. Several clients may share one counter. The zero value is ready to use and must not be
// copied.
type CommandCounter struct {
	mu     sync.Mutex
	counts map[string]int64
}

var _ redis.Hook = (*CommandCounter)(nil)

// Install adds c to rdb, or to the nodes of a cluster client, which must be unused. Only their hooks see the commands that wait
// for replicas. A redirected command then counts once for each node.
func (c *CommandCounter) Install(rdb redis.UniversalClient) {
	if cluster, ok := rdb.(*redis.ClusterClient); ok {
		cluster.OnNewNode(func(node *redis.Client) { node.AddHook(nodeCounter{c}) })
	} else {
		rdb.AddHook(c)
	}
}

// nodeCounter leaves out the commands with which a cluster client finds its nodes.
type nodeCounter struct{ *CommandCounter }

func (c nodeCounter) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	counted := c.CommandCounter.ProcessHook(next)
	return func(ctx context.Context, cmd redis.Cmder) error {
		if cmd.Name() == "cluster" || cmd.Name() == "command" {
			return next(ctx, cmd)
		}
		return counted(ctx, cmd)
	}
}

// Count returns how often the named commands (lower case) were sent in total.
func (c *CommandCounter) Count(names ...string) int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	var n int64
	for _, name := range names {
		n += c.counts[name]
	}
	return n
}

// Total returns the number of commands sent, excluding connection setup (HELLO, CLIENT, AUTH and SELECT) and INFO,
// with which a client counts replicas once a second.
func (c *CommandCounter) Total() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	var n int64
	for name, count := range c.counts {
		if !setup[name] {
			n += count
		}
	}
	return n
}

// Snapshot returns a copy of all counts, set-up commands included.
func (c *CommandCounter) Snapshot() map[string]int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	out := make(map[string]int64, len(c.counts))
	maps.Copy(out, c.counts)
	return out
}

// Reset sets every count to zero.
func (c *CommandCounter) Reset() {
	c.mu.Lock()
	defer c.mu.Unlock()
	clear(c.counts)
}

func (c *CommandCounter) add(cmds ...redis.Cmder) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.counts == nil {
		c.counts = make(map[string]int64)
	}
	for _, cmd := range cmds {
		if !IsReport(cmd) {
			c.counts[cmd.Name()]++
		}
	}
}

// IsReport reports whether cmd writes or reads the reports of clients. A test doesn't control when that happens.
func IsReport(cmd redis.Cmder) bool {
	args := cmd.Args()
	return len(args) >= 4 && strings.HasSuffix(fmt.Sprint(args[3]), "holdfast:waits")
}

// DialHook is part of redis.Hook; it changes nothing.
func (c *CommandCounter) DialHook(next redis.DialHook) redis.DialHook { return next }

// ProcessHook is part of redis.Hook; it counts one command.
func (c *CommandCounter) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		c.add(cmd)
		return next(ctx, cmd)
	}
}

// ProcessPipelineHook is part of redis.Hook; it counts each command of a pipeline.
func (c *CommandCounter) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(ctx context.Context, cmds []redis.Cmder) error {
		c.add(cmds...)
		return next(ctx, cmds)
	}
}
