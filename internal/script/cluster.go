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

// Cluster reports whether keys are spread over slots.
func (r *Runner) Cluster() bool { return r.cluster != nil }

// Server tells the servers of a cluster apart: it returns the address of the one
// that has a key, or nil if that isn't known. It doesn't wait.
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

// markMaybeRan has commands count as sent that a node of a cluster didn't take: go-redis sends them again in a
// second pipeline, and leaves the first error if that one breaks.
func markMaybeRan(cmds []redis.Cmder) {
	for _, cmd := range cmds {
		if err := cmd.Err(); hasReplyPrefix(err, "MOVED", "ASK") || isDial(err) {
			cmd.SetErr(fmt.Errorf("no reply after a redirection: %v", err)) //nolint:errorlint // it must not look like one that wasn't sent
		}
	}
}

// Sharding says how a release is published and listened to on a cluster.
type Sharding int

const (
	// Auto is On where the nodes of a cluster know sharded pub/sub, as Redis 7
	// and Valkey do, else Off.
	Auto Sharding = iota
	// On is SPUBLISH and SSUBSCRIBE: what is published stays in the shard.
	On
	// Off is PUBLISH and SUBSCRIBE: every node of a cluster gets all of it.
	Off
)

// Shard sets how scripts publish. It is called before the first request. A cluster client that was told its slots, as
// one for sentinels, has no cluster behind it: other clients of that server don't use shards.
func (r *Runner) Shard(mode Sharding) {
	if mode == Auto && (r.cluster == nil || r.cluster.Options().ClusterSlots != nil) {
		mode = Off
	}
	r.MayShard = mode != Off
	r.sharding.Store(int32(mode))
}

// Sharded reports whether SPUBLISH is used, and asks the cluster unless that is
// known. An error, go-redis' own, leaves it undecided. Redisson decides likewise,
// so that both sides of a migration come to the same.
func (r *Runner) Sharded(ctx context.Context) (bool, error) {
	if mode := Sharding(r.sharding.Load()); mode != Auto {
		return mode == On, nil
	}
	ctx, cancel := r.sendContext(ctx)
	defer cancel()
	mode := On
	if err := connected(r.cluster.PubSubShardNumSub(ctx).Err()); replyText(err) != "" && classify(err) != retryable {
		mode = Off // a node that doesn't know it, or doesn't let us
	} else if err != nil {
		return false, err
	}
	r.sharding.Store(int32(mode))
	return mode == On, nil
}

// textOf returns the text of a script that this client sends.
func (r *Runner) textOf(ctx context.Context, s *Script) (text, error) {
	if s.plain.sha == s.sharded.sha { // it publishes nothing
		return s.plain, nil
	}
	if sharded, err := r.Sharded(ctx); !sharded {
		return s.plain, err
	}
	return s.sharded, nil
}

// Replicas says how many replicas have to have what was acquired or renewed
// before it counts. The zero value asks for none.
type Replicas struct {
	N int
	// Timeout is how long the server waits for them, in whole milliseconds.
	Timeout time.Duration
}

// confirmedAtOnce is how many requests of a batch wait for replicas side by side. Each takes a
// connection for as long.
const confirmedAtOnce = 8

// Replicated is the request as it is sent by a client that wants replicas to
// confirm: with WAIT behind it, on its connection. If too few of them do, and
// granted says of the answer that it granted something, the reply has a
// *NotReplicatedError, its Val beside it, and MaybeRan: a caller that undoes a request
// without an answer undoes this one too. For a client that doesn't ask for
// replicas it changes nothing. Whatever grants something has to write, also a
// further copy: WAIT speaks of what its connection wrote.
func (c Call) Replicated(granted func(val any) bool) Call {
	c.granted = granted
	return c
}

// confirms reports whether c goes out with WAIT behind it.
func (r *Runner) confirms(c *Call) bool { return c.granted != nil && r.Replicas.N > 0 }

// sendConfirmed is send with WAIT behind the command. It goes to the server that has the key: a cluster
// client would send WAIT, which has no key, to any of the nodes. An answer beside an error says that
// WAIT failed.
func (r *Runner) sendConfirmed(ctx context.Context, c *Call, t text, load bool) (val any, acks int64, err error) {
	sendTo := func(pipe redis.Pipeliner) {
		cmd := c.command(ctx, t, load)
		waited := redis.NewIntCmd(ctx, "wait", r.Replicas.N, max(r.Replicas.Timeout, time.Millisecond).Milliseconds()) // 0 would be forever
		r.exec(ctx, pipe, cmd, waited)
		if val, err = result(cmd, cmd.Err()); err == nil {
			acks, err = waited.Val(), connected(waited.Err())
		}
	}
	node := r.rdb
	if r.cluster != nil {
		if node, err = r.cluster.MasterForKey(ctx, c.keys[0]); err != nil {
			return nil, 0, err
		}
	}
	sendTo(node.Pipeline())
	if pipe := r.redirected(ctx, err); pipe != nil {
		sendTo(pipe)
	}
	return val, acks, err
}

// redirected is the way to the node that an error points to; nil if it points to none that is
// known. go-redis follows redirections for us everywhere but here.
func (r *Runner) redirected(ctx context.Context, err error) redis.Pipeliner {
	words := strings.Fields(replyText(err))
	if r.cluster == nil || len(words) != 3 || words[0] != "MOVED" && words[0] != "ASK" {
		return nil
	}
	var found atomic.Pointer[redis.Client]
	_ = r.cluster.ForEachMaster(ctx, func(_ context.Context, node *redis.Client) error { // without a topology there is no node
		if node.Options().Addr == words[2] {
			found.Store(node)
		}
		return nil
	})
	if found.Load() == nil {
		return nil
	}
	pipe := found.Load().Pipeline()
	if words[0] == "ASK" { // the slot is moving there
		pipe.Do(ctx, "asking")
	}
	return pipe
}
