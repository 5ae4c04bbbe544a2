package script

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/task"
)

// Cluster reports whether the client is a cluster client.
func (r *Runner) Cluster() bool { return r.cluster != nil }

// Server returns the address of the cluster node that serves key. It returns nil on a single server, or if the
// node is unknown. It doesn't block.
func (r *Runner) Server(key string) any {
	if r.cluster == nil {
		return nil
	}
	node, err := r.cluster.MasterForKey(task.CanceledContext, key)
	if err != nil {
		return nil
	}
	return node.Options().Addr
}

// markMaybeRan changes the errors of redirected or undialed commands so that they classify as maybeRan. go-redis
// resends such commands in a second pipeline, and keeps the first error if that pipeline breaks.
func markMaybeRan(cmds []redis.Cmder) {
	for _, cmd := range cmds {
		if err := cmd.Err(); hasReplyPrefix(err, "MOVED", "ASK") || isDial(err) {
			cmd.SetErr(fmt.Errorf("no reply after a redirection: %v", err)) //nolint:errorlint // wrapping would classify it as not sent
		}
	}
}

// Sharding selects how notifications are published and subscribed to on a cluster.
type Sharding int

const (
	// Auto is On if the cluster supports sharded pub/sub, as Redis 7 and Valkey do, and Off otherwise.
	Auto Sharding = iota
	// On uses SPUBLISH and SSUBSCRIBE. Messages stay within the shard.
	On
	// Off uses PUBLISH and SUBSCRIBE. Every node of a cluster gets every message.
	Off
)

// Shard sets how scripts publish. It must be called before the first call. Auto means Off for a cluster client with
// its own ClusterSlots, such as one for sentinels: there is no real cluster, so other clients don't shard either.
func (r *Runner) Shard(mode Sharding) {
	if mode == Auto && (r.cluster == nil || r.cluster.Options().ClusterSlots != nil) {
		mode = Off
	}
	r.MayShard = mode != Off
	r.sharding.Store(int32(mode))
}

// Sharded reports whether SPUBLISH is used. In mode Auto it queries the cluster, as Redisson does, so that both
// decide alike. An error is the unwrapped one of go-redis, and leaves the mode undecided.
func (r *Runner) Sharded(ctx context.Context) (bool, error) {
	if mode := Sharding(r.sharding.Load()); mode != Auto {
		return mode == On, nil
	}
	ctx, cancel := r.sendContext(ctx)
	defer cancel()
	mode := On
	err := mapConnectTimeout(r.cluster.PubSubShardNumSub(ctx).Err())
	if replyText(err) != "" && classify(err) != retryable {
		mode = Off // the node doesn't support the command, or denies it
	} else if err != nil {
		return false, err
	}
	r.sharding.Store(int32(mode))
	return mode == On, nil
}

// textOf returns the variant of a script that this client sends: plain or sharded.
func (r *Runner) textOf(ctx context.Context, s *Script) (text, error) {
	if s.plain.sha == s.sharded.sha { // it publishes nothing
		return s.plain, nil
	}
	if sharded, err := r.Sharded(ctx); !sharded {
		return s.plain, err
	}
	return s.sharded, nil
}

// Replicas is how many replicas must acknowledge an acquisition or renewal. The zero value requires none.
type Replicas struct {
	N int
	// Timeout is how long the server waits for them, in whole milliseconds.
	Timeout time.Duration
}

// replicatedConcurrency is how many calls of a batch wait for replicas concurrently. Each occupies a connection.
const replicatedConcurrency = 8

// Replicated returns c followed by WAIT on the same connection. It has no effect if the client requires no replicas.
//
// granted reports whether the script's result is a grant. If it is, and too few replicas acknowledge, the reply has
// Val, a *NotReplicatedError and MaybeRan. A caller that undoes a call without a reply thus undoes this one too.
//
// A script must write whenever it grants, even as a duplicate, because WAIT covers only its connection's writes.
func (c Call) Replicated(granted func(val any) bool) Call {
	c.granted = granted
	return c
}

// needsReplicas reports whether c is followed by WAIT.
func (r *Runner) needsReplicas(c *Call) bool { return c.granted != nil && r.Replicas.N > 0 }

// sendReplicated is like send, but pipelines WAIT after the command. It picks the key's node itself, because a
// cluster client would send the keyless WAIT to any node. If both val and err are set, WAIT failed.
func (r *Runner) sendReplicated(ctx context.Context, c *Call, t text, load bool) (val any, acks int64, err error) {
	sendTo := func(pipe redis.Pipeliner) {
		cmd := c.command(ctx, t, load)
		timeout := max(r.Replicas.Timeout, time.Millisecond) // 0 would wait forever
		waitCmd := redis.NewIntCmd(ctx, "wait", r.Replicas.N, timeout.Milliseconds())
		r.exec(ctx, pipe, cmd, waitCmd)
		val, err = result(cmd, cmd.Err())
		if err == nil {
			acks, err = waitCmd.Val(), mapConnectTimeout(waitCmd.Err())
		}
	}
	node := r.rdb
	if r.cluster != nil {
		node, err = r.cluster.MasterForKey(ctx, c.keys[0])
		if err != nil {
			return nil, 0, err
		}
	}
	sendTo(node.Pipeline())
	if pipe := r.redirected(ctx, err); pipe != nil {
		sendTo(pipe)
	}
	return val, acks, err
}

// redirected returns a pipeline to the node that a MOVED or ASK error names. It returns nil for other errors and
// unknown nodes. Only sendReplicated needs it: everywhere else go-redis follows redirections.
func (r *Runner) redirected(ctx context.Context, err error) redis.Pipeliner {
	words := strings.Fields(replyText(err))
	isRedirection := len(words) == 3 && (words[0] == "MOVED" || words[0] == "ASK")
	if r.cluster == nil || !isRedirection {
		return nil
	}
	var found atomic.Pointer[redis.Client]
	// An error means that the topology is unknown, and then no node is found.
	_ = r.cluster.ForEachMaster(ctx, func(_ context.Context, node *redis.Client) error {
		if node.Options().Addr == words[2] {
			found.Store(node)
		}
		return nil
	})
	if found.Load() == nil {
		return nil
	}
	pipe := found.Load().Pipeline()
	if words[0] == "ASK" { // the slot is migrating to that node
		pipe.Do(ctx, "asking")
	}
	return pipe
}
