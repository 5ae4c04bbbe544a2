package script

import (
	"context"
	"sync/atomic"

	"github.com/redis/go-redis/v9"
	"golang.org/x/sync/singleflight"

	"github.com/holdfast-go/holdfast/internal/task"
)

// clusterState is what a runner has learned about its cluster.
type clusterState struct {
	hasSlotMap   atomic.Bool // see slotmap.go
	loadingSlots singleflight.Group

	sharding         atomic.Int32 // a Sharding; Auto until the cluster has been queried
	workedSinceProbe atomic.Bool  // a script has succeeded since the query of Sharded was last refused
	refusedProbes    atomic.Int32 // how often that query was refused after such a success
}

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

// skipCommandInfo keeps a cluster client from sending COMMAND to a random node before cmd, and waiting for that node
// while it is frozen. go-redis only wants the distance between the keys of cmd, which are all in one slot.
func skipCommandInfo(cmd redis.Cmder) { cmd.SetStepCount(1) }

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

// setSharding sets how scripts publish. Auto means Off for a cluster client with
// its own ClusterSlots, such as one for sentinels: there is no real cluster, so other clients don't shard either.
func (r *Runner) setSharding(mode Sharding) {
	if mode == Auto && (r.cluster == nil || r.cluster.Options().ClusterSlots != nil) {
		mode = Off
	}
	r.MayShard = mode != Off
	r.sharding.Store(int32(mode))
}

// Sharded reports whether SPUBLISH is used. In mode Auto it queries the cluster, as Redisson does, so that both
// decide alike. An error is the unwrapped one of go-redis, and leaves the mode undecided.
func (r *Runner) Sharded(ctx context.Context) (bool, error) { return r.shardedAt(ctx, "") }

// shardedAt implements Sharded. It queries the node of key, since another may be frozen, or any node if key is empty.
func (r *Runner) shardedAt(ctx context.Context, key string) (bool, error) {
	if mode := Sharding(r.sharding.Load()); mode != Auto {
		return mode == On, nil
	}
	ctx, cancel := r.sendContext(ctx)
	defer cancel()
	mode := On
	probe := redis.NewCmd(ctx, "pubsub", "shardnumsub", key)
	probe.SetFirstKeyPos(2)
	skipCommandInfo(probe)
	err := mapConnectTimeout(r.cluster.Process(ctx, probe))
	if Unsupported(err, "pubsub") || r.isProbeAlwaysRefused(err) {
		mode = Off
	} else if err != nil {
		return false, err
	}
	r.sharding.Store(int32(mode))
	return mode == On, nil
}

// CountsSubscribers reports whether the reply to a script's PUBLISH counts all subscribers. On a cluster without
// sharded pub/sub, it counts only those of one node.
func (r *Runner) CountsSubscribers() bool {
	return r.cluster == nil || Sharding(r.sharding.Load()) == On
}

// maxRefusedProbes is how many refusals in an unknown wording show that sharded pub/sub is unsupported.
const maxRefusedProbes = 3

// isProbeAlwaysRefused reports whether the query of Sharded keeps being refused, in an unknown wording, while scripts
// succeed. That tells a proxy that lacks the command from one whose server is down.
func (r *Runner) isProbeAlwaysRefused(err error) bool {
	return mayConcernCommand(err) && r.workedSinceProbe.Swap(false) && r.refusedProbes.Add(1) >= maxRefusedProbes
}

// textOf returns the variant of a call's script that this client sends: plain or sharded. A new cluster client first
// loads the slot map.
func (r *Runner) textOf(ctx context.Context, c *Call) (text, error) {
	s := c.script
	if err := r.awaitSlotMap(ctx); err != nil {
		return s.plain, err
	}
	if s.plain.sha == s.sharded.sha { // it publishes nothing
		return s.plain, nil
	}
	switch sharded, err := r.shardedAt(ctx, c.keys[0]); {
	case mayConcernCommand(err): // the script may work all the same; waiters may have to poll
		return s.plain, nil
	case !sharded:
		return s.plain, err
	}
	return s.sharded, nil
}
