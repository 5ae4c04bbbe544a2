package failovers

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/maintnotifications"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/internal/topology"
	"github.com/holdfast-go/holdfast/internal/conn/dial"
	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// runWithTLS starts servers that accept only TLS. It returns their URL, which ends with a parameter, and the primary of name.
func runWithTLS(t *testing.T, kind topology.Kind, name string) (url string, primary *topology.Node) {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	require.NoError(t, err)
	caFile := redistest.CertificateFile(t, key)
	top := topology.Run(t, kind, topology.Options{Args: redistest.TLSArgs(caFile), DownAfter: redistest.Hang})
	primary, err = top.Owner(t.Context(), name)
	require.NoError(t, err)
	e := top.Endpoint()
	url = "://" + strings.Join(e.Addrs, ",") + "?tls_ca_file=" + caFile
	switch kind {
	case topology.Sentinel:
		return "rediss+sentinel" + url + "&master=" + e.MasterName, primary
	case topology.Cluster:
		return "rediss+cluster" + url, primary
	}
	return "rediss" + url, primary
}

// openWithUnused returns a client with the dialer of Open, whose pool opens n connections before it needs them. A client of
// Open ignores min_idle_conns with TLS, and gets an unused connection only if a handshake ends after its caller has left.
// Unless n is 0, url must name a single server.
func openWithUnused(t *testing.T, url string, n int) *holdfast.Client {
	t.Helper()
	if n == 0 {
		return clienttest.Open(t, url)
	}
	private, err := dial.NewClient(url, dial.Defaults{Private: true})
	require.NoError(t, err)
	o := private.(*redis.Client).Options()
	require.NoError(t, private.Close())
	rdb := redis.NewClient(&redis.Options{
		Addr: o.Addr, Dialer: o.Dialer, DialerRetries: o.DialerRetries, TLSConfig: o.TLSConfig,
		PoolFIFO: o.PoolFIFO, MinIdleConns: n,
		DialTimeout: redistest.Hang, ReadTimeout: redistest.Hang / 2, ContextTimeoutEnabled: true,
		MaintNotificationsConfig: &maintnotifications.Config{Mode: maintnotifications.ModeDisabled},
	})
	t.Cleanup(func() { assert.NoError(t, topology.CloseClient(rdb)) })
	return clienttest.New(t, rdb)
}

// A release that is written to a dead connection may have run, for all that the client knows, so a missing key would count as
// released. The settings cover the three kinds of slowHandshake in package dial.
func TestLossIsReportedAtTheReleaseAfterTLSConnectionsWereClosed(t *testing.T) {
	t.Parallel()
	const name = "{order}:42"
	restart := func(_ context.Context, n *topology.Node) error { return n.RestartEmpty() }
	closeWithAlert := func(ctx context.Context, n *topology.Node) error {
		admin := n.Server().Client(t)
		if err := admin.FlushAll(ctx).Err(); err != nil {
			return err
		}
		return admin.ClientKillByFilter(ctx, "type", "normal").Err()
	}
	for setting, c := range map[string]struct {
		kind   topology.Kind
		query  string
		unused int
		fail   func(context.Context, *topology.Node) error
	}{
		"restart":            {topology.Single, "", 0, restart},
		"unused connections": {topology.Single, "", 4, restart},
		"many connections":   {topology.Single, "&pool_fifo=true", 6, restart},
		"dial timeout":       {topology.Single, "&dial_timeout=1m", 0, closeWithAlert},
		"sentinel":           {topology.Sentinel, "", 0, closeWithAlert},
		"cluster":            {topology.Cluster, "", 0, closeWithAlert},
	} {
		t.Run(setting, func(t *testing.T) {
			t.Parallel()
			url, primary := runWithTLS(t, c.kind, name)
			for kind, lock := range map[string]func(*holdfast.Client) holdfast.Locker{
				"plain":  func(c *holdfast.Client) holdfast.Locker { return c.Lock(name) },
				"fenced": func(c *holdfast.Client) holdfast.Locker { return c.FencedLock(name) },
				"fair":   func(c *holdfast.Client) holdfast.Locker { return c.FairLock(name) },
				"write":  func(c *holdfast.Client) holdfast.Locker { return c.RWLock(name).Write() },
				"read":   func(c *holdfast.Client) holdfast.Locker { return c.RWLock(name).Read() },
				"multi":  func(c *holdfast.Client) holdfast.Locker { return c.MultiLock(c.Lock(name), c.Lock(name+":item")) },
			} {
				var rival *holdfast.Hold
				client := openWithUnused(t, url+c.query, c.unused)
				for range 10 { // with pool_fifo, these use one connection after the other
					require.NoError(t, lock(client).Do(t.Context(), func(context.Context) error { return nil }))
				}
				err := lock(client).Do(t.Context(), func(ctx context.Context) (err error) {
					require.NoError(t, c.fail(ctx, primary))
					rival, err = lock(clienttest.Open(t, url)).TryLock(t.Context())
					return err
				})
				require.ErrorIs(t, err, holdfast.ErrLost, kind)
				require.NoError(t, rival.Unlock(t.Context()), kind)
				require.NoError(t, client.Close())
			}
		})
	}
}

// The session tickets of TLS 1.3 arrive after the handshake, so a connection that was never used has unread data. The check of idle
// connections must not take that for a fault.
func TestHealthyTLSConnectionsAreKept(t *testing.T) {
	t.Parallel()
	const name = "order:42"
	url, primary := runWithTLS(t, topology.Single, name)
	admin := primary.Server().Client(t).Conn()
	defer admin.Close()
	connections := func() []string {
		list, err := admin.ClientList(t.Context()).Result()
		require.NoError(t, err)
		return regexp.MustCompile(`(?m)^id=\d+`).FindAllString(list, -1)
	}
	others := connections()
	c := openWithUnused(t, url, 2)
	var idle []string
	redistest.Eventually(t, func() bool {
		idle = slices.DeleteFunc(connections(), func(id string) bool { return slices.Contains(others, id) })
		return len(idle) >= 2
	}, "the pool has connected")
	for range 20 {
		require.NoError(t, c.Lock(name).Do(t.Context(), func(context.Context) error { return nil }))
	}
	require.Subset(t, connections(), idle)
}

// The check of idle connections must leave the messages of a subscription alone. The clients never poll.
func TestSubscriptionWithTLSWakesItsWaiter(t *testing.T) {
	t.Parallel()
	const name = "order:42"
	for setting, c := range map[string]struct {
		kind  topology.Kind
		query string
	}{"default": {topology.Single, ""}, "dial timeout": {topology.Single, "&dial_timeout=1m"}, "cluster": {topology.Cluster, ""}} {
		t.Run(setting, func(t *testing.T) {
			t.Parallel()
			url, _ := runWithTLS(t, c.kind, name)
			holder, waiter := clienttest.Open(t, url+c.query), clienttest.Open(t, url+c.query)
			for range 10 {
				h, err := holder.Lock(name).Lock(t.Context())
				require.NoError(t, err)
				done := make(chan error, 1)
				go func() { done <- waiter.Lock(name).Do(t.Context(), func(context.Context) error { return nil }) }()
				redistest.Eventually(t, func() bool {
					info, err := holder.Inspect(t.Context(), name)
					return err == nil && info.QueuedClients > 0 && info.Listeners > 0
				}, "the waiter has subscribed")
				require.NoError(t, h.Unlock(t.Context()))
				require.NoError(t, redistest.Receive(t, done, "a message wakes the waiter"))
			}
		})
	}
}
