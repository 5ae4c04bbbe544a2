package transport

import (
	"context"
	"sync/atomic"

	"github.com/redis/go-redis/v9"
	"golang.org/x/sync/singleflight"

	"github.com/holdfast-go/holdfast/internal/conn/script"
)

// clusterState is what a transport has learned about its cluster.
type clusterState struct {
	hasSlotMap   atomic.Bool // see slotmap.go
	loadingSlots singleflight.Group

	sharding         atomic.Int32 // a script.Sharding; Auto until the cluster has been queried
	workedSinceProbe atomic.Bool  // a script has succeeded since the query of Sharded was last refused
	refusedProbes    atomic.Int32 // how often that query was refused after such a success
}

// setSharding sets how scripts publish. Auto means Off for a cluster client with
// its own ClusterSlots, such as one for sentinels: there is no real cluster, so other clients don't shard either.
func (t *Transport) setSharding(mode script.Sharding) {
	if mode == script.Auto && (t.cluster == nil || t.cluster.Options().ClusterSlots != nil) {
		mode = script.Off
	}
	t.sharding.Store(int32(mode))
}

// Sharded reports whether SPUBLISH is used. In mode Auto it queries the cluster, as Redisson does, so that both
// decide alike. An error is the unwrapped one of go-redis, and leaves the mode undecided.
func (t *Transport) Sharded(ctx context.Context) (bool, error) { return t.shardedAt(ctx, "") }

// shardedAt implements Sharded. It queries the node of key, since another may be frozen, or any node if key is empty.
func (t *Transport) shardedAt(ctx context.Context, key string) (bool, error) {
	if mode := script.Sharding(t.sharding.Load()); mode != script.Auto {
		return mode == script.On, nil
	}
	ctx, cancel := t.sendContext(ctx)
	defer cancel()
	mode := script.On
	err := mapConnectTimeout(t.probeSharding(ctx, key))
	refusals := t.countRefusedProbe(err)
	if Unsupported(err, "pubsub") || refusals >= maxRefusedProbes {
		mode = script.Off
	} else if err != nil {
		return false, err
	}
	t.sharding.Store(int32(mode))
	return mode == script.On, nil
}

// probeSharding sends a command that only a server with sharded pub/sub knows. go-redis would send it to any node.
// Without a key, the cluster client retries redis.ErrClosed by itself, and so does the hub.
func (t *Transport) probeSharding(ctx context.Context, key string) error {
	probe := redis.NewCmd(ctx, "pubsub", "shardnumsub", key)
	if key == "" {
		return t.cluster.Process(ctx, probe)
	}
	err := resendAfterClosed(func() error {
		node, err := t.cluster.MasterForKey(ctx, key)
		if err != nil {
			return err
		}
		return node.Process(ctx, probe)
	})
	if err != nil && !IsReply(err) { // the node may have failed
		t.cluster.ReloadState(ctx)
	}
	return err
}

// CountsSubscribers implements script.Transport.
func (t *Transport) CountsSubscribers() bool {
	return t.cluster == nil || script.Sharding(t.sharding.Load()) == script.On
}

// maxRefusedProbes is how many refusals in an unknown wording show that sharded pub/sub is unsupported.
const maxRefusedProbes = 3

// countRefusedProbe counts err if the query of Sharded was refused although a script has succeeded since the previous
// refusal. That tells a proxy that lacks the command from one whose server is down. It returns the new count, or else 0.
func (t *Transport) countRefusedProbe(err error) int32 {
	if !mayConcernCommand(err) || !t.workedSinceProbe.Swap(false) {
		return 0
	}
	return t.refusedProbes.Add(1)
}

// textOf returns the variant of a call's script that this client sends: plain or sharded. A new cluster client first
// loads the slot map.
func (t *Transport) textOf(ctx context.Context, c *script.Call) (script.Text, error) {
	unsharded := c.Script.Text(false)
	if err := t.awaitSlotMap(ctx); err != nil || !c.Script.Publishes() {
		return unsharded, err
	}
	sharded, err := t.shardedAt(ctx, c.Keys[0])
	if mayConcernCommand(err) { // the script may work all the same; waiters may have to poll
		return unsharded, nil
	}
	return c.Script.Text(sharded), err
}
