package load

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
)

const (
	nodeCapacity   = 1000 // requests per second; each is two scripts
	nodeLoadTime   = 5 * time.Second
	nodeSettleTime = 1500 * time.Millisecond
)

// One node gets twice what it can serve, for longer than a lease.
func TestOverloadedNodeServesItsCapacityAndSparesTheOthers(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct {
		clients      int
		isReplicated bool
	}{{1, false}, {1, true}, {20, false}} {
		t.Run(fmt.Sprintf("%+v", tc), func(t *testing.T) {
			t.Parallel()
			bubble.PlayOn(t, 3, func(s *bubble.Scene) {
				c, opts := newCluster(s), []holdfast.Option{holdfast.WithLease(3 * time.Second)}
				if tc.clients > 1 { // each is below the default rate, because the node is slowed
					opts = append(opts, holdfast.WithLoadSheddingAbove(0))
				}
				if tc.isReplicated {
					opts = append(opts, c.replicate())
				}
				clients := make([]*holdfast.Client, tc.clients)
				for i := range clients {
					clients[i] = c.connect(opts...)
				}
				c.overloadFirstNode(clients)
			})
		})
	}
}

func (c *cluster) overloadFirstNode(clients []*holdfast.Client) {
	var kept []*holdfast.Hold
	for shard, server := range c.Servers {
		server.SetScriptTime(time.Second / (2 * nodeCapacity))
		for i, client := range clients {
			h, err := client.Lock(c.nameOn(shard, fmt.Sprint("kept-", i))).Lock(c.Ctx)
			require.NoError(c, err)
			kept = append(kept, h)
		}
	}
	var others sync.WaitGroup
	for shard := 1; shard < len(c.Servers); shard++ {
		others.Go(func() {
			got := c.offer(clients, shard, nodeCapacity/10)
			assert.Zero(c, got.failed, "requests that failed on node %d", shard)
			assert.Less(c, got.slowest, bubble.Moment, "the slowest request on node %d", shard)
		})
	}
	got := c.offer(clients, 0, 2*nodeCapacity)
	others.Wait()
	share := float64(got.served) / (nodeCapacity * (nodeLoadTime - nodeSettleTime).Seconds())
	c.Logf("the overloaded node served %.0f %% of its capacity", 100*share)
	assert.Positive(c, got.failed, "the node is overloaded")
	assert.GreaterOrEqual(c, share, 0.8)
	for _, h := range kept {
		assert.NoError(c, context.Cause(h.Context()))
		assert.NoError(c, h.Unlock(c.Ctx))
	}
}

// shardOutcome is what became of the requests to one shard.
type shardOutcome struct {
	served  int // of those that arrived after nodeSettleTime
	failed  int
	slowest time.Duration
}

// offer locks and unlocks new names of a shard at random times, and blocks until all requests have ended.
func (c *cluster) offer(clients []*holdfast.Client, shard int, perSecond float64) (got shardOutcome) {
	var mu sync.Mutex
	var requests sync.WaitGroup
	random := rand.New(rand.NewPCG(1, uint64(shard)))
	for i, start := 0, time.Now(); time.Since(start) < nodeLoadTime; i++ {
		l, arrived := clients[random.IntN(len(clients))].Lock(c.nameOn(shard, fmt.Sprint("order-", i))), time.Now()
		requests.Go(func() {
			ctx, cancel := context.WithTimeout(c.Ctx, 200*time.Millisecond)
			defer cancel()
			h, err := l.Lock(ctx)
			if assert.NotErrorIs(c, err, holdfast.ErrNotAcquired); err == nil {
				assert.NoError(c, h.Unlock(c.Ctx))
			}
			mu.Lock()
			defer mu.Unlock()
			got.slowest = max(got.slowest, time.Since(arrived))
			if err != nil {
				got.failed++
			} else if arrived.Sub(start) >= nodeSettleTime {
				got.served++
			}
		})
		time.Sleep(time.Duration(random.ExpFloat64() / perSecond * float64(time.Second)))
	}
	requests.Wait()
	return got
}
