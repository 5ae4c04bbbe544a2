package primitives

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/base/keys"
	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// A cluster that allows reads while it is down starts a script, and fails its first write with a plain ERR.
func TestClusterThatIsDownButReadableIsAnOutage(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	ctx := t.Context()
	cluster := redistest.StartCluster(t, 1, "--cluster-allow-reads-when-down", "yes")
	admin := cluster.Nodes()[0].Client(t)
	var log redistest.Diary
	noTimeout := newClient(t, cluster.Client(t),
		holdfast.WithLogger(slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelDebug}))))
	hasty := newClient(t, cluster.Client(t), holdfast.WithCommandTimeout(500*time.Millisecond))
	held, err := noTimeout.Lock("held").Lock(ctx)
	require.NoError(t, err)

	spare := keys.Slot("spare")
	require.NoError(t, admin.ClusterDelSlots(ctx, spare).Err())
	eventually(t, "the cluster is down", func() bool { return strings.Contains(admin.ClusterInfo(ctx).Val(), "cluster_state:fail") })
	for _, name := range []string{"free", "held"} { // a node that is cut off can't know that a lock is still held
		_, err = hasty.Lock(name).TryLock(ctx)
		require.ErrorIs(t, err, holdfast.ErrUnavailable, name)
		require.NotErrorIs(t, err, holdfast.ErrDenied, name)
	}

	waiter := async(func() (*holdfast.Hold, error) { return noTimeout.Lock("wanted").Lock(ctx) })
	eventually(t, "the waiter is refused", func() bool { return strings.Contains(log.String(), "the cluster is down") })
	require.NoError(t, admin.ClusterAddSlots(ctx, spare).Err())
	got := redistest.Receive(t, waiter, "the waiter gets the lock")
	require.NoError(t, got.err)
	require.NoError(t, errors.Join(got.hold.Unlock(ctx), held.Unlock(ctx)))
}

// A cluster lists a primary without slots until somebody sends CLUSTER FORGET.
func TestListingIgnoresADeadPrimaryWithoutSlots(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	cluster := redistest.StartCluster(t, 1)
	empty, admin := redistest.Start(t, redistest.NodeArgs(redistest.Hang)...), cluster.Nodes()[0].Client(t)
	id, err := empty.Client(t).Do(t.Context(), "cluster", "myid").Text()
	require.NoError(t, err)
	host, port, _ := strings.Cut(empty.Addr(), ":")
	require.NoError(t, admin.ClusterMeet(t.Context(), host, port).Err())
	eventually(t, "the cluster knows the node", func() bool { return strings.Contains(admin.ClusterNodes(t.Context()).Val(), id) })
	empty.Kill()

	c := newClient(t, cluster.Client(t))
	require.NoError(t, c.Lock("name").Do(t.Context(), func(ctx context.Context) error {
		var names []string
		for info, err := range c.Locks(ctx, "*") {
			require.NoError(t, err)
			names = append(names, info.Name)
		}
		require.Equal(t, []string{"name"}, names)
		return nil
	}))
}

// The replica parameters of a URL apply to the caller's own commands, and never to those of holdfast.
func TestOnlyTheCallersReadsGoToReplicas(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	ctx := t.Context()
	cluster := redistest.StartCluster(t, 1)
	primary := cluster.Nodes()[0]
	replica := cluster.StartReplica(t, primary).Client(t)
	require.NoError(t, primary.Client(t).Set(ctx, "own", 1, 0).Err())
	url := "redis+cluster://" + primary.Addr() + "?"
	replicaRan := func(command string) bool {
		return strings.Contains(replica.Info(ctx, "commandstats").Val(), "cmdstat_"+command+":")
	}
	use := func(c *holdfast.Client) {
		h, err := c.Lock("name").Lock(ctx)
		require.NoError(t, err)
		for range 20 {
			locked, err := c.Lock("name").IsLocked(ctx)
			require.NoError(t, err)
			require.True(t, locked)
		}
		require.NoError(t, h.Unlock(ctx))
	}
	var last *holdfast.Client
	for _, query := range []string{"route_by_latency=true&route_by_latency_tolerance=1s", "route_randomly=true", "read_only=true"} {
		opened, err := holdfast.Open(url+query, clienttest.Options()...)
		require.NoError(t, err)
		use(opened)
		require.NoError(t, opened.Close())

		rdb, err := holdfast.Dial(url + query)
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, rdb.Close()) })
		if strings.HasPrefix(query, "route_by_latency") { // in go-redis, its probes race with the setup of a node
			options := rdb.(*redis.ClusterClient).Options()
			require.True(t, options.RouteByLatency)
			require.Equal(t, time.Second, options.RouteByLatencyTolerance)
			continue
		}
		require.NoError(t, replica.ConfigResetStat(ctx).Err())
		redistest.Eventually(t, func() bool {
			rdb.(*redis.ClusterClient).ReloadState(ctx) // a new replica is listed only after a while
			require.NoError(t, rdb.StrLen(ctx, "own").Err())
			return replicaRan("strlen")
		}, "%s: the caller's reads reach the replica", query)
		last = newClient(t, rdb)
		use(last)
		for _, command := range []string{"hlen", "eval", "evalsha"} {
			require.False(t, replicaRan(command), "%s: %s", query, command)
		}
	}

	// The former primary would answer this client instead of redirecting it.
	require.NoError(t, replica.Do(ctx, "cluster", "failover", "takeover").Err()) // a plain failover has a time limit
	demoted := primary.Client(t)
	redistest.Eventually(t, func() bool { return strings.Contains(demoted.Info(ctx, "replication").Val(), "role:slave") }, "the failover ends")
	bound, cancel := context.WithTimeout(ctx, redistest.Hang)
	defer cancel()
	require.NoError(t, redistest.Retry(bound, func() error {
		_, err := last.Lock("name").IsLocked(ctx)
		return err
	}))
	require.True(t, replicaRan("hlen"), "the new primary has answered")
}

func TestSlotMapComesFromClusterSlots(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	ctx, node := t.Context(), redistest.StartCluster(t, 1).Nodes()[0]
	admin, url := node.Client(t), "redis+cluster://"+node.Addr()
	ranShards := func() bool { return strings.Contains(admin.Info(ctx, "commandstats").Val(), "cmdstat_cluster|shards:") }
	nothing := func(context.Context) error { return nil }
	rdb, err := holdfast.Dial(url)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, rdb.Close()) })
	require.NoError(t, newClient(t, rdb).Lock("a").Do(ctx, nothing))
	require.NoError(t, clienttest.Open(t, url).Lock("a").Do(ctx, nothing))
	require.False(t, ranShards())

	want, wantErr := admin.ClusterShards(ctx).Result() // Redis 6.2 doesn't have it
	got, err := rdb.ClusterShards(ctx).Result()
	require.Equal(t, wantErr == nil, err == nil)
	require.Equal(t, want, got, "the application's own command reaches the server")

	if wantErr == nil {
		require.NoError(t, admin.ACLSetUser(ctx, "shards", "on", ">pw", "allkeys", "allchannels", "+@all", "-cluster|slots").Err())
		require.NoError(t, clienttest.Open(t, "redis+cluster://shards:pw@"+node.Addr()).Lock("a").Do(ctx, nothing))
	}
}

// CLUSTER SLOTS doesn't list a primary until its first slot has arrived.
func TestCallsFollowASlotToAPrimaryWithoutSlots(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	ctx, from := t.Context(), redistest.StartCluster(t, 1).Nodes()[0]
	to := redistest.Start(t, redistest.NodeArgs(redistest.Hang)...)
	source, target := from.Client(t), to.Client(t)
	host, port, _ := strings.Cut(to.Addr(), ":")
	require.NoError(t, source.ClusterMeet(ctx, host, port).Err())
	slot := keys.Slot("name")
	eventually(t, "the nodes know each other", func() bool {
		return strings.Contains(target.ClusterInfo(ctx).Val(), "cluster_state:ok") &&
			target.Do(ctx, "cluster", "setslot", slot, "importing", source.ClusterMyID(ctx).Val()).Err() == nil &&
			source.Do(ctx, "cluster", "setslot", slot, "migrating", target.ClusterMyID(ctx).Val()).Err() == nil
	})
	rdb, err := holdfast.Dial("redis+cluster://" + from.Addr() + "?read_only=true") // its queries go to a chosen node
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, rdb.Close()) })
	l := newClient(t, rdb).Lock("name")
	require.NoError(t, l.Do(ctx, func(ctx context.Context) error {
		held, err := l.IsHeld(ctx)
		require.True(t, held, err)
		return err
	}))
}

// A node that has lost its configuration takes the address of a primary, which the others then list without one.
func TestListingReportsAPrimaryWithoutAnAddress(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	ctx, nodes := t.Context(), redistest.StartCluster(t, 2, "--cluster-require-full-coverage", "no").Nodes()
	dir := nodes[1].Client(t).ConfigGet(ctx, "dir").Val()["dir"]
	nodes[1].Kill()
	require.NoError(t, os.Remove(filepath.Join(dir, "nodes.conf")))
	nodes[1].Restart()
	admin := nodes[0].Client(t)
	eventually(t, "the address is dropped", func() bool { return strings.Contains(admin.ClusterNodes(ctx).Val(), "noaddr") })
	var last error
	for _, err := range clienttest.Open(t, "redis+cluster://"+nodes[0].Addr()).Locks(ctx, "*") {
		last = err
	}
	require.ErrorIs(t, last, holdfast.ErrUnavailable)
}
