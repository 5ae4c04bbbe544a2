package scenario

import (
	"cmp"
	"context"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/internal/topology"
	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
	"github.com/holdfast-go/holdfast/internal/testkit/locktest"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// RenewedLease is the lease of a hold whose renewal a test waits for. The renewal is due after a third of it, and may
// take the other two thirds.
const RenewedLease = 15 * time.Second

// AwaitRenewal waits for the next renewal of each hold.
func AwaitRenewal(t testing.TB, holds ...*holdfast.Hold) {
	t.Helper()
	ends := make([]time.Time, len(holds))
	for i, h := range holds {
		ends[i] = h.ExpiresAt()
	}
	for i, h := range holds {
		redistest.Eventually(t, func() bool { return h.ExpiresAt().After(ends[i]) || h.Context().Err() != nil }, "%s is renewed", h.Name())
		require.NoError(t, context.Cause(h.Context()), h.Name())
	}
}

const (
	// readTimeout leaves time for a retry within the command timeout.
	readTimeout = redistest.Hang / 2
	// shortRead is a read timeout that is meant to expire. It also applies to each step of reconnecting to a topology.
	shortRead = time.Second
)

// Place is the deployment that scenarios run on.
type Place struct {
	// Endpoint is what clients connect to.
	Endpoint topology.Endpoint
	// Addrs lists all servers, including sentinels, so that each can get a proxy.
	Addrs []string
	// Replicas, if set, is how many replicas clients wait for when their leases are long enough.
	Replicas int
	// Quiet means that nothing else uses the servers while a scenario runs.
	Quiet bool
}

// On returns the Place of a topology.
func On(top *topology.Topology) Place {
	p := Place{Endpoint: top.Endpoint(), Addrs: top.Addrs()}
	if top.Kind() == topology.Replicated {
		p.Replicas = 1 // of two, so that no grant exists only on the master
	}
	return p
}

// Redis returns a go-redis client for inspecting the servers. It is closed with the test.
func (p Place) Redis(t testing.TB, mods ...func(*topology.ClientOptions)) redis.UniversalClient {
	t.Helper()
	withReadTimeout := func(o *topology.ClientOptions) { o.ReadTimeout = readTimeout }
	rdb := p.Endpoint.Client(append([]func(*topology.ClientOptions){withReadTimeout}, mods...)...)
	t.Cleanup(func() { require.NoError(t, rdb.Close()) })
	return rdb
}

// Connect makes a client with [clienttest.Options], closed with the test.
func (p Place) Connect(t testing.TB, opts ...holdfast.Option) *holdfast.Client {
	t.Helper()
	return p.client(t, p.Redis(t), locktest.Link{}, opts...)
}

func (p Place) client(t testing.TB, rdb redis.UniversalClient, l locktest.Link, opts ...holdfast.Option) *holdfast.Client {
	t.Helper()
	if l.Lease > 0 {
		opts = append(opts, holdfast.WithLease(l.Lease))
	}
	if l.Poll > 0 {
		opts = append(opts, holdfast.WithPollFallback(l.Poll))
	}
	if p.Replicas > 0 && l.Read == 0 && (l.Lease == 0 || l.Lease >= redistest.Hang) {
		opts = append(opts, holdfast.WithReplicas(p.Replicas, redistest.Hang/3))
	}
	return clienttest.New(t, rdb, opts...)
}

// With makes a client that is closed with the test. It applies all of l except Read.
func (p Place) With(t testing.TB, l locktest.Link, opts ...holdfast.Option) *holdfast.Client {
	t.Helper()
	return p.client(t, p.Redis(t), locktest.Link{Lease: l.Lease, Poll: l.Poll}, opts...)
}

// Behind is a client behind proxies of its own.
type Behind struct {
	*holdfast.Client
	*topology.Proxies
	Sent *redistest.CommandCounter
}

// Via makes a client behind proxies of its own, closed with the test.
func (p Place) Via(t testing.TB, l locktest.Link, opts ...holdfast.Option) Behind {
	t.Helper()
	proxies, err := topology.NewProxies(p.Endpoint, p.Addrs)
	require.NoError(t, err)
	t.Cleanup(proxies.Close)
	rdb := proxies.Endpoint().Client(func(o *topology.ClientOptions) {
		o.ReadTimeout = cmp.Or(l.Read, readTimeout)
		o.PoolSize = 30
	})
	t.Cleanup(func() { require.NoError(t, rdb.Close()) })
	sent := &redistest.CommandCounter{}
	sent.Install(rdb)
	c := p.client(t, rdb, l, opts...)
	t.Cleanup(proxies.Cut) // before the client's Close, which would wait for a blocked read
	return Behind{Client: c, Proxies: proxies, Sent: sent}
}
