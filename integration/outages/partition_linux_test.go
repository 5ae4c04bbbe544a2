//go:build verify

package outages

import (
	"context"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/internal/topology"
	"github.com/holdfast-go/holdfast/integration/internal/wire"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

const (
	// partitionLease is the lease of both sides. Servers detect a failure after half a lease.
	partitionLease = 12 * time.Second
	// partitionTag puts a name into a slot of a cluster's first master.
	partitionTag = "{b}"
	// recovery is how long a failover, or the end of a partition, may take on a busy machine.
	recovery = 90 * time.Second
)

// partitionCase is a partition that cuts a master with two replicas off from the majority, which promotes a replica.
// A client on the minority's side holds locks, and one on the majority's side waits for them.
type partitionCase struct {
	name     string
	kind     topology.Kind
	args     []string // of the servers
	replicas int      // for WithReplicas; 0 means WithoutReplicas
	minority []string // servers and sentinels

	minorityErr error // of an acquisition late in the partition; nil if that side keeps its holds and grants more
	majorityErr error // of an acquisition after the failover
	exclusive   bool  // there are never two holders
}

var partitionCases = []partitionCase{
	{
		name: "without replicas", kind: topology.Sentinel, minority: []string{"server-1", "sentinel-1"},
	},
	{
		name: "min-replicas-to-write", kind: topology.Sentinel, minority: []string{"server-1", "sentinel-1"},
		args:        []string{"--min-replicas-to-write", "1", "--min-replicas-max-lag", "3"},
		minorityErr: holdfast.ErrUnavailable,
	},
	{
		name: "one replica, master alone", kind: topology.Sentinel, replicas: 1, minority: []string{"server-1", "sentinel-1"},
		minorityErr: holdfast.ErrNotReplicated, exclusive: true,
	},
	{
		name: "one replica, master with replica", kind: topology.Sentinel, replicas: 1, minority: []string{"server-1", "server-2", "sentinel-1"},
		majorityErr: holdfast.ErrNotReplicated,
	},
	{
		name: "all replicas", kind: topology.Sentinel, replicas: 2, minority: []string{"server-1", "server-2", "sentinel-1"},
		minorityErr: holdfast.ErrNotReplicated, majorityErr: holdfast.ErrNotReplicated, exclusive: true,
	},
	{
		name: "without replicas", kind: topology.Cluster, minority: []string{"node-1"},
		minorityErr: holdfast.ErrUnavailable,
	},
	{
		name: "one replica, master alone", kind: topology.Cluster, replicas: 1, minority: []string{"node-1"},
		minorityErr: holdfast.ErrUnavailable, exclusive: true,
	},
	{
		name: "all replicas", kind: topology.Cluster, replicas: 2, minority: []string{"node-1", "node-4"},
		minorityErr: holdfast.ErrUnavailable, majorityErr: holdfast.ErrNotReplicated, exclusive: true,
	},
}

// TestPartitions checks WithReplicas and WithoutReplicas in a partition that lasts at least two leases, with clients on
// both sides. Package replicas checks the default. The test logs how long each lock had two holders. It runs alone,
// because starting its servers would delay the calls that other tests time.
func TestPartitions(t *testing.T) {
	var running sync.WaitGroup // the cases mostly wait, so -parallel shouldn't limit them
	for _, c := range partitionCases {
		running.Go(func() {
			t.Run(string(c.kind)+"/"+c.name, func(t *testing.T) { c.run(t, partitionLease) })
		})
	}
	running.Wait()
}

func (c partitionCase) run(t *testing.T, lease time.Duration) {
	ctx, cancel := context.WithTimeout(t.Context(), 4*lease+2*recovery)
	defer cancel()
	top, network := c.start(ctx, t, lease)
	minority, majority := c.connect(t, top, &network.Minority, lease), c.connect(t, top, &network.Majority, lease)

	var contests []*contest
	for kind, lock := range contestedLocks {
		h, err := lock(minority, partitionTag+kind).Lock(ctx)
		require.NoError(t, err)
		contests = append(contests, newContest(ctx, t, h, lock(majority, h.Name())))
	}
	require.NoError(t, top.Await(ctx)) // the replicas have the locks
	old := top.Nodes()[0]
	owner, err := top.Owner(ctx, partitionTag)
	require.NoError(t, err)
	require.Same(t, old, owner, "a failover came before the partition")
	require.False(t, anyEnded(contests), "a hold ended before the partition")

	require.NoError(t, network.Split())
	split := time.Now()
	master, err := top.AwaitMaster(ctx, partitionTag, old)
	require.NoError(t, err)
	promoted := time.Now()
	for _, x := range contests {
		if c.majorityErr == nil {
			await(ctx, t, x.granted, "the majority acquires "+x.first.Name())
		} else {
			await(ctx, t, x.notReplicated, "the majority is refused "+x.first.Name())
		}
		if c.minorityErr != nil {
			await(ctx, t, x.first.Context().Done(), "the minority loses "+x.first.Name())
		}
	}
	pause(time.Until(split.Add(2 * lease)))

	// Both sides ask for a name that nobody holds.
	late, err := acquireRetrying(ctx, minority.FencedLock(partitionTag+"late"), c.minorityErr)
	require.ErrorIs(t, err, c.minorityErr, "on the minority's side")
	if c.minorityErr == nil {
		require.False(t, anyEnded(contests), "the minority lost a hold")
	}
	rival, err := acquireRetrying(ctx, majority.FencedLock(partitionTag+"late"), c.majorityErr)
	require.ErrorIs(t, err, c.majorityErr, "on the majority's side")
	if late != nil && rival != nil { // each master counts on its own, and an attempt that timed out can use up a token
		t.Logf("both sides acquired a free lock, with tokens %d and %d", late.Token(), rival.Token())
	}
	if c.majorityErr != nil {
		for _, x := range contests {
			require.False(t, over(x.granted), "the majority acquired %s without enough replicas", x.first.Name())
		}
	}

	require.NoError(t, network.Heal())
	healed := time.Now()
	c.reattachReplicas(ctx, t, top, master)
	for _, x := range contests {
		await(ctx, t, x.granted, "the majority acquires "+x.first.Name())
		await(ctx, t, x.ended, "the minority loses "+x.first.Name())
		require.ErrorIs(t, context.Cause(x.first.Context()), holdfast.ErrLost)
		t.Logf("%s: after the split, failover %.1f s, first hold ended %.1f s, second began %.1f s, healed %.1f s; two holders: %v",
			x.first.Name(), promoted.Sub(split).Seconds(), x.endedAt.Sub(split).Seconds(), x.grantedAt.Sub(split).Seconds(),
			healed.Sub(split).Seconds(), x.overlapped)
		if c.exclusive {
			require.False(t, x.overlapped, "%s had two holders", x.first.Name())
		}
	}

	// The minority's client has found the new master, and its delayed commands have done no harm.
	require.NoError(t, top.Await(ctx))
	for _, x := range contests {
		lock := contestedLocks[strings.TrimPrefix(x.first.Name(), partitionTag)](minority, x.first.Name())
		_, err := acquireRetrying(ctx, lock, holdfast.ErrNotAcquired)
		require.ErrorIs(t, err, holdfast.ErrNotAcquired)
		require.NoError(t, x.second.Unlock(ctx))
		_, err = acquireRetrying(ctx, lock, nil)
		require.NoError(t, err)
	}
}

// start starts the servers, each on its side of a network that isn't split yet.
func (c partitionCase) start(ctx context.Context, t *testing.T, lease time.Duration) (*topology.Topology, *wire.Partition) {
	network, err := wire.NewPartition()
	require.NoError(t, err)
	sideOf := func(name string) *wire.Side {
		if slices.Contains(c.minority, name) {
			return &network.Minority
		}
		return &network.Majority
	}
	top := topology.Run(t, c.kind, topology.Options{
		DownAfter: lease / 2,
		Args:      append([]string{"--cluster-allow-replica-migration", "no"}, c.args...),
		Source:    func(name string) string { return sideOf(name).IP },
	})
	for _, n := range slices.Concat(top.Nodes(), top.Sentinels()) {
		side := sideOf(n.Name())
		side.Ports = append(side.Ports, top.Ports(n)...)
	}
	if c.kind == topology.Cluster { // the first master gets the second one's replica too
		id, err := top.Nodes()[0].Admin().Do(ctx, "cluster", "myid").Text()
		require.NoError(t, err)
		require.NoError(t, top.Nodes()[4].Admin().ClusterReplicate(ctx, id).Err())
		require.NoError(t, top.Await(ctx))
	}
	return top, network
}

// reattachReplicas makes the minority's replicas in a cluster follow the new master. Redis 8.8 can leave them following
// the demoted master, and WAIT doesn't count the replicas of a replica.
func (c partitionCase) reattachReplicas(ctx context.Context, t *testing.T, top *topology.Topology, master *topology.Node) {
	if c.kind != topology.Cluster {
		return
	}
	id, err := master.Admin().Do(ctx, "cluster", "myid").Text()
	require.NoError(t, err)
	for _, n := range top.Nodes()[1:] {
		if slices.Contains(c.minority, n.Name()) { // it refuses until it has learned of the promotion
			require.NoError(t, redistest.Retry(ctx, func() error { return n.Admin().ClusterReplicate(ctx, id).Err() }))
		}
	}
}

// connect makes a client on one side, with timeouts in the proportions of Open. It is closed with the test. Under
// Sentinel it starts with the sentinels of its own side, because the outcome would otherwise depend on which replies first.
func (c partitionCase) connect(t *testing.T, top *topology.Topology, side *wire.Side, lease time.Duration) *holdfast.Client {
	timeout := lease / 4
	endpoint := top.Endpoint()
	if c.kind == topology.Sentinel {
		endpoint.Addrs = slices.DeleteFunc(endpoint.Addrs, func(addr string) bool {
			return !slices.Contains(side.Ports, int(netip.MustParseAddrPort(addr).Port()))
		})
	}
	rdb := endpoint.Client(func(o *topology.ClientOptions) {
		o.Dial, o.DialerRetries, o.DialTimeout, o.ReadTimeout = side.Dialer(2*timeout), 1, 2*timeout, timeout
	})
	opts := []holdfast.Option{holdfast.WithLease(lease), holdfast.WithCommandTimeout(2 * timeout)}
	if c.replicas > 0 {
		opts = append(opts, holdfast.WithReplicas(c.replicas, timeout/2))
	} else {
		opts = append(opts, holdfast.WithoutReplicas())
	}
	client, err := holdfast.New(rdb, opts...)
	require.NoError(t, err)
	t.Cleanup(func() {
		_ = client.Close() // holds that are left to expire are not an error
		_ = rdb.Close()    // connections that were broken
	})
	return client
}

func await(ctx context.Context, t *testing.T, event <-chan struct{}, what string) {
	t.Helper()
	select {
	case <-event:
	case <-ctx.Done():
		t.Fatal("timed out waiting until", what)
	}
}
