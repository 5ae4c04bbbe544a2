//go:build verify

package replicas

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/internal/topology"
	"github.com/holdfast-go/holdfast/integration/internal/wire"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

const (
	// tag puts a name into a slot of a cluster's first primary.
	tag = "{b}"
	// deadline is that of every call of a load.
	deadline = 250 * time.Millisecond
	// patience ends a step that hangs.
	patience = 90 * time.Second
)

//go:noinline
func TestMain(m *testing.M) {
	wire.Enter()
	redis.SetLogger(silent{}) // it logs every broken connection
	m.Run()
}

type silent struct{}

func (silent) Printf(context.Context, string, ...any) {}

// deployment is a topology whose first primary has two replicas.
type deployment struct {
	*topology.Topology
	t        *testing.T
	ctx      context.Context
	network  *wire.Partition
	primary  *topology.Node
	replicas []*topology.Node
}

// deploy starts the servers. Those that are named in minority are on that side of the network, which isn't split yet.
func deploy(t *testing.T, kind topology.Kind, downAfter time.Duration, minority ...string) *deployment {
	ctx, cancel := context.WithTimeout(t.Context(), 3*patience)
	t.Cleanup(cancel)
	network, err := wire.NewPartition()
	require.NoError(t, err)
	sideOf := func(name string) *wire.Side {
		if slices.Contains(minority, name) {
			return &network.Minority
		}
		return &network.Majority
	}
	top := topology.Run(t, kind, topology.Options{
		DownAfter: downAfter,
		Args:      []string{"--cluster-allow-replica-migration", "no", "--cluster-require-full-coverage", "no"},
		Source:    func(name string) string { return sideOf(name).IP },
	})
	for _, n := range slices.Concat(top.Nodes(), top.Sentinels()) {
		side := sideOf(n.Name())
		side.Ports = append(side.Ports, top.Ports(n)...)
	}
	nodes := top.Nodes()
	d := &deployment{Topology: top, t: t, ctx: ctx, network: network, primary: nodes[0], replicas: nodes[1:]}
	if kind == topology.Cluster { // the first primary gets the second one's replica too
		d.replicas = nodes[3:5]
		d.must(nodes[4].Admin().ClusterReplicate(ctx, d.idOf(d.primary)).Err())
		d.must(top.Await(ctx))
	}
	return d
}

func (d *deployment) must(err error) {
	d.t.Helper()
	require.NoError(d.t, err)
}

func (d *deployment) idOf(n *topology.Node) string {
	id, err := n.Admin().Do(d.ctx, "cluster", "myid").Text()
	d.must(err)
	return id
}

// url returns the URL of the deployment, with the given addresses of sentinels or nodes, or else with all.
func (d *deployment) url(addrs ...string) string {
	e := d.Endpoint()
	if len(addrs) == 0 {
		addrs = e.Addrs
	}
	list := strings.Join(addrs, ",")
	switch e.Kind {
	case topology.Sentinel:
		return "redis+sentinel://" + list + "?master=" + e.MasterName
	case topology.Cluster:
		return "redis+cluster://" + list
	}
	return "redis://" + list
}

// client is a holdfast client with its log.
type client struct {
	*holdfast.Client
	log *redistest.Diary
}

// A connector makes a client that is closed with the test.
type connector func(opts ...holdfast.Option) client

func (d *deployment) connector(create func(...holdfast.Option) (*holdfast.Client, error)) connector {
	return func(opts ...holdfast.Option) client {
		log := new(redistest.Diary)
		c, err := create(append(opts, holdfast.WithLogger(slog.New(slog.NewTextHandler(log, nil))))...)
		d.must(err)
		d.t.Cleanup(func() { _ = c.Close() }) // holds that are left to expire are not an error
		return client{c, log}
	}
}

func (d *deployment) opens(url string) connector {
	return d.connector(func(opts ...holdfast.Option) (*holdfast.Client, error) { return holdfast.Open(url, opts...) })
}

// wraps is for clients of New.
func (d *deployment) wraps(dial func() redis.UniversalClient) connector {
	return d.connector(func(opts ...holdfast.Option) (*holdfast.Client, error) {
		rdb := dial()
		d.t.Cleanup(func() { _ = rdb.Close() }) // connections that were broken
		return holdfast.New(rdb, opts...)
	})
}

func (c client) logged(message string) int { return strings.Count(c.log.String(), message) }

func pause(d time.Duration) { <-time.After(d) }
