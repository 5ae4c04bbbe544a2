//go:build verify

package incidents

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/internal/topology"
	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// These incidents concern how go-redis loads the slot map. go-redis is no control for them, so they have bounds of their own.

// ownSlotMap are the setups whose slot map comes from CLUSTER SLOTS.
var ownSlotMap = []setup{opened, dialed}

// deployPrimaries starts a cluster without replicas, which keeps serving while a primary has failed.
func deployPrimaries(t *testing.T, downAfter time.Duration) *deployment {
	return deployWith(t, topology.Cluster, withoutTLS, topology.Options{
		DownAfter: downAfter, WithoutReplicas: true, Args: []string{"--cluster-require-full-coverage", "no"},
	})
}

// awaitFailure blocks until all other nodes consider a node failed.
func (d *deployment) awaitFailure(t *testing.T, failed *topology.Node) {
	flagged := regexp.MustCompile(regexp.QuoteMeta(failed.Addr()) + `@\S+ \S*\bfail `)
	for _, n := range d.Nodes() {
		if n != failed {
			redistest.Eventually(t, func() bool { return flagged.MatchString(n.Admin().ClusterNodes(t.Context()).Val()) }, "the node is flagged")
		}
	}
}

// namesElsewhere returns n names that d.primary doesn't serve.
func (d *deployment) namesElsewhere(t *testing.T, prefix string, n int) (names []string) {
	for i := 0; len(names) < n; i++ {
		name := fmt.Sprint(prefix, i)
		owner, err := d.Owner(t.Context(), name)
		require.NoError(t, err)
		if owner != d.primary {
			names = append(names, name)
		}
	}
	return names
}

// The other nodes keep its fail flag for two node timeouts.
func TestSlotMapServesAPrimaryAtOnceAfterAStall(t *testing.T) {
	t.Parallel()
	const downAfter, each = 10 * time.Second, 4
	d := deployPrimaries(t, downAfter)
	clients := slices.Concat(d.connect(t, opened, each), d.connect(t, dialed, each))
	var stall time.Duration
	seen := watch(t, clients, 200*time.Millisecond, endsAt+downAfter, func() {
		time.Sleep(time.Second)
		start := time.Now()
		require.NoError(t, d.primary.Pause())
		d.awaitFailure(t, d.primary)
		time.Sleep(2 * time.Second) // the clients load the slot map
		require.NoError(t, d.primary.Resume())
		stall = time.Since(start)
	})
	t.Logf("the primary stalled for %v; %v", stall.Round(100*time.Millisecond), seen)
	for _, s := range ownSlotMap {
		assert.Empty(t, seen[s].lost, s)
		assert.LessOrEqual(t, seen[s].gap, stall+2*time.Second, s)
	}
}

// callSteadily starts a call every 10 ms for a time, and returns how many of them have succeeded, and their number.
func callSteadily(t *testing.T, c *holdfast.Client, length time.Duration, name func(int) string) (served, all int) {
	var succeeded atomic.Int64
	var calls sync.WaitGroup
	for end := time.Now().Add(length); time.Now().Before(end); all++ {
		l := c.Lock(name(all))
		calls.Go(func() {
			ctx, cancel := context.WithTimeout(t.Context(), requestTimeout)
			defer cancel()
			if clienttest.DoConfirmed(ctx, l, func(context.Context) error { return nil }) == nil {
				succeeded.Add(1)
			}
		})
		time.Sleep(10 * time.Millisecond)
	}
	calls.Wait()
	return int(succeeded.Load()), all
}

func onThePrimary(i int) string { return fmt.Sprint(tag, i) }

func TestSlotMapKeepsAHungPrimaryFromDelayingOthers(t *testing.T) {
	for _, s := range ownSlotMap {
		t.Run(string(s), func(t *testing.T) {
			t.Parallel()
			const length = 8 * time.Second
			d := deployPrimaries(t, 2*time.Second)
			c, names := d.holdfast(t, s), d.namesElsewhere(t, "healthy", 100)
			require.NoError(t, c.Ping(t.Context()))
			require.NoError(t, d.primary.Pause())
			defer func() { assert.NoError(t, d.primary.Resume()) }()
			d.awaitFailure(t, d.primary)

			var doomed sync.WaitGroup
			doomed.Go(func() { callSteadily(t, c, length, onThePrimary) })
			served, all := callSteadily(t, c, length, func(i int) string { return names[i%len(names)] })
			doomed.Wait()
			t.Logf("%d of %d calls on healthy primaries were served", served, all)
			assert.Equal(t, all, served)
		})
	}
}

func TestSlotMapHidesNoFailedPrimaryFromAListing(t *testing.T) {
	for how, fail := range map[string]func(*testing.T, *topology.Node){
		"dead": func(_ *testing.T, n *topology.Node) { n.Kill() },
		"hung": func(t *testing.T, n *topology.Node) {
			require.NoError(t, n.Pause())
			t.Cleanup(func() { assert.NoError(t, n.Resume()) })
		},
	} {
		t.Run(how, func(t *testing.T) {
			t.Parallel()
			d := deployPrimaries(t, 2*time.Second)
			names, holder := d.namesElsewhere(t, "held", 20), d.holdfast(t, opened)
			for _, name := range append(names, tag) {
				_, err := holder.Lock(name).Lock(t.Context(), holdfast.Lease(time.Hour))
				require.NoError(t, err)
			}
			// A shared client may wait for its ReadTimeout of 5 s, if go-redis asks the hung node for the slot map.
			longer := holdfast.WithCommandTimeout(10 * time.Second)
			clients := map[setup]*holdfast.Client{
				opened: d.holdfast(t, opened), dialed: d.holdfast(t, dialed, longer), advised: d.holdfast(t, advised, longer),
			}
			for _, c := range clients {
				require.NoError(t, c.Ping(t.Context()))
			}
			fail(t, d.primary)
			d.awaitFailure(t, d.primary)
			for s, c := range clients {
				listed, err := list(t, c)
				assert.ElementsMatch(t, names, listed, s)
				assert.ErrorIs(t, err, holdfast.ErrUnavailable, s)
			}
		})
	}
}

// list returns the names that a listing yields, and its last error.
func list(t *testing.T, c *holdfast.Client) (names []string, last error) {
	for info, err := range c.Locks(t.Context(), "*") {
		if last = err; err == nil {
			names = append(names, info.Name)
		}
	}
	return names, last
}

// Nobody has sent CLUSTER FORGET, so the cluster still lists the replica.
func TestSlotMapIgnoresAnEmptyNodeAtTheAddressOfADeadReplica(t *testing.T) {
	t.Parallel()
	d := deploy(t, topology.Cluster, withoutTLS, 2*time.Second)
	clients := make(map[setup]*holdfast.Client)
	for _, s := range []setup{opened, dialed, advised} {
		clients[s] = d.holdfast(t, s)
		require.NoError(t, clients[s].Ping(t.Context()))
	}
	_, err := clients[opened].Lock(tag).Lock(t.Context(), holdfast.Lease(time.Hour))
	require.NoError(t, err)
	replicas, err := d.Replicas(t.Context(), d.primary)
	require.NoError(t, err)
	replicas[0].Kill()
	d.awaitFailure(t, replicas[0])
	for _, c := range clients {
		require.NoError(t, c.Ping(t.Context())) // it loads the slot map
	}
	require.NoError(t, os.Remove(filepath.Join(filepath.Dir(replicas[0].Log()), "nodes.conf")))
	require.NoError(t, replicas[0].RestartEmpty())
	time.Sleep(3 * time.Second) // the cluster finds another node at that address

	for s, c := range clients {
		for range 20 {
			names, err := list(t, c)
			if s == advised && err != nil { // it may fail, but not silently
				continue
			}
			assert.Equal(t, []string{tag}, names, s)
			assert.NoError(t, err, s)
			if s != advised {
				assert.NoError(t, c.Ping(t.Context()), s)
			}
		}
	}
}

func TestSlotMapIsLoadedAFewTimesASecondWhileAPrimaryIsDown(t *testing.T) {
	for _, s := range ownSlotMap {
		t.Run(string(s), func(t *testing.T) {
			t.Parallel()
			const length, mostPerSecond = 5 * time.Second, 8 // go-redis pauses for 200 ms between two loads
			d := deployPrimaries(t, 2*time.Second)
			c := d.holdfast(t, s)
			require.NoError(t, c.Ping(t.Context()))
			d.primary.Kill()
			d.awaitFailure(t, d.primary)

			before, start := d.slotMapLoads(t), time.Now()
			callSteadily(t, c, length, onThePrimary)
			perSecond := float64(d.slotMapLoads(t)-before) / time.Since(start).Seconds()
			t.Logf("%.1f loads per second", perSecond)
			assert.Less(t, perSecond, float64(mostPerSecond))
		})
	}
}

// slotMapLoads returns how often the nodes other than d.primary were asked for the slot map.
func (d *deployment) slotMapLoads(t *testing.T) (loads int) {
	for _, n := range d.Nodes() {
		if n == d.primary {
			continue
		}
		stats, err := n.Admin().InfoMap(t.Context(), "commandstats").Result()
		require.NoError(t, err)
		for _, command := range []string{"slots", "shards"} {
			if calls, _, ok := strings.Cut(stats["Commandstats"]["cmdstat_cluster|"+command], ","); ok {
				count, err := strconv.Atoi(strings.TrimPrefix(calls, "calls="))
				require.NoError(t, err)
				loads += count
			}
		}
	}
	return loads
}
