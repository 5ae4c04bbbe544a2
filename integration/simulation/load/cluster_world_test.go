package load

import (
	"context"
	"strings"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/maintnotifications"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
	"github.com/holdfast-go/holdfast/internal/base/keys"
)

const clusterSlots = 16384

// cluster divides the slots into equal shards, one for each server of a scene. Only its clients know that.
type cluster struct {
	*bubble.Scene
	primaries   []atomic.Int32 // the index of each shard's server
	readTimeout time.Duration
}

func newCluster(s *bubble.Scene) *cluster {
	c := &cluster{Scene: s, primaries: make([]atomic.Int32, len(s.Servers))}
	c.readTimeout = 1500 * time.Millisecond // as holdfast.Open sets it
	for i := range c.primaries {
		c.primaries[i].Store(int32(i))
	}
	return c
}

// slotsOf returns the slots of a shard, without nodes.
func (c *cluster) slotsOf(shard int) redis.ClusterSlot {
	return redis.ClusterSlot{Start: shard * clusterSlots / len(c.primaries), End: (shard+1)*clusterSlots/len(c.primaries) - 1}
}

// nameOn extends name until it belongs to a shard.
func (c *cluster) nameOn(shard int, name string) string {
	for slots := c.slotsOf(shard); keys.Slot(name) < slots.Start || keys.Slot(name) > slots.End; {
		name += "+"
	}
	return name
}

// replicate gives each server a replica, and returns the option that waits for it.
func (c *cluster) replicate() holdfast.Option {
	for _, s := range c.Servers {
		s.AddReplica(bubble.RoundTrip)
	}
	return holdfast.WithReplicas(1, 500*time.Millisecond)
}

// connect returns a new client of all servers.
func (c *cluster) connect(opts ...holdfast.Option) *holdfast.Client {
	addrs, nodes := make([]string, len(c.Servers)), make(map[string]*redis.Client)
	for i := range addrs {
		node := c.Dial(i, bubble.RoundTrip, func(o *redis.Options) { o.ReadTimeout, o.MaxRetries = c.readTimeout, -1 })
		addrs[i] = strings.TrimPrefix(node.Options().Addr, "127.0.0.1") // as go-redis does with a custom slot map
		nodes[addrs[i]] = node
	}
	rdb := redis.NewClusterClient(&redis.ClusterOptions{
		ClusterSlots: func(context.Context) ([]redis.ClusterSlot, error) {
			all := make([]redis.ClusterSlot, len(c.primaries))
			for shard := range all {
				all[shard] = c.slotsOf(shard)
				all[shard].Nodes = []redis.ClusterNode{{Addr: addrs[c.primaries[shard].Load()]}}
			}
			return all, nil
		},
		NewClient:                func(o *redis.Options) *redis.Client { return nodes[o.Addr] },
		ReadTimeout:              c.readTimeout,
		ContextTimeoutEnabled:    true,
		Protocol:                 2,
		MaintNotificationsConfig: &maintnotifications.Config{Mode: maintnotifications.ModeDisabled},
	})
	client, err := holdfast.New(rdb, opts...)
	require.NoError(c, err)
	c.Cleanup(func() {
		assert.NoError(c, client.Close())
		assert.NoError(c, rdb.Close())
	})
	return client
}
