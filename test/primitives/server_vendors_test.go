package primitives

import (
	"context"
	"fmt"
	"net"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// The tests of this file put a relay before Redis that imitates the replies of other servers.

func lockAndUnlock(ctx context.Context, c *holdfast.Client, name string) error {
	ctx, cancel := context.WithTimeout(ctx, redistest.Hang/4)
	defer cancel()
	return c.Lock(name).Do(ctx, func(context.Context) error { return nil })
}

func diagnoseReplicas(t *testing.T, c *holdfast.Client) holdfast.Check {
	t.Helper()
	checks, err := c.Diagnose(t.Context())
	require.NoError(t, err)
	return checks[slices.IndexFunc(checks, func(c holdfast.Check) bool { return c.Name == "replicas" })]
}

func TestSentinelsThatReportNoTimesAreNoWitnesses(t *testing.T) {
	t.Parallel()
	redistest.Long(t)
	for name, reply := range map[string]func(host, port string) faultproxy.Action{
		// The fields of the sample output on the page "Discovery service" of Redis Software's manual.
		"Redis Software": func(host, port string) faultproxy.Action {
			fields := []string{"name", "db1", "ip", host, "port", port, "flags", "master,disconnected", "num-other-sentinels", "0"}
			raw := fmt.Sprintf("*%d\r\n+%s\r\n", len(fields), strings.Join(fields, "\r\n+"))
			return faultproxy.Rewrite(func(string) string { return raw })
		},
		// How sentinel.c of Redis 5 refuses a subcommand.
		"unknown subcommand": func(string, string) faultproxy.Action {
			return faultproxy.Refusal("ERR Unknown sentinel subcommand 'master'")
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			sentinel := redistest.StartSentinel(t)
			replica, relay := sentinel.Master().StartReplica(t), faultproxy.New(t, sentinel.SentinelAddr())
			host, port, err := net.SplitHostPort(sentinel.Master().Addr())
			require.NoError(t, err)
			relay.Add(faultproxy.Rule{Match: faultproxy.Subcommand("sentinel", "master"), Do: reply(host, port)})
			c := clienttest.Open(t, "redis+sentinel://"+relay.Addr()+"?master="+sentinel.MasterName())
			check := diagnoseReplicas(t, c)
			require.Contains(t, check.Detail, "doesn't say when it last heard from the primary")
			require.NotContains(t, check.Advice, "+sentinel")
			replica.Kill()
			require.NoError(t, lockAndUnlock(t.Context(), c, "n"))
		})
	}
}

// Dragonfly writes "0 0 0" for the ping, the pong and the epoch of each node; see ClusterNodesImpl in its cluster_family.cc.
func TestClusterThatReportsNoTimesHasNoWitnesses(t *testing.T) {
	t.Parallel()
	redistest.Long(t)
	const key = "n"
	cluster, times := redistest.StartCluster(t, 3), regexp.MustCompile(` \d+ \d+ \d+ ((dis)?connected)`)
	slot, err := cluster.Client(t).ClusterKeySlot(t.Context(), key).Result()
	require.NoError(t, err)
	primary := cluster.Owner(t, int(slot))
	replica, relay := cluster.StartReplica(t, primary), faultproxy.New(t, primary.Addr())
	asked := relay.Add(faultproxy.Rule{
		Match: faultproxy.Subcommand("cluster", "nodes"),
		Do:    faultproxy.RewriteText(func(nodes string) string { return times.ReplaceAllString(nodes, " 0 0 0 $1") }),
	})
	c := newClient(t, cluster.Client(t, func(o *redis.ClusterOptions) {
		o.Dialer = func(ctx context.Context, network, addr string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, network, strings.Replace(addr, primary.Addr(), relay.Addr(), 1))
		}
	}))
	require.NoError(t, lockAndUnlock(t.Context(), c, key))
	replica.Kill()
	require.NoError(t, lockAndUnlock(t.Context(), c, key))
	require.Positive(t, asked.Hits())
}

// KeyDB reports that role in INFO replication; rtpengine's redis.c and HAProxy checks for KeyDB match the same text.
func TestActiveReplicaOfKeyDBIsDenied(t *testing.T) {
	t.Parallel()
	srv := redistest.Start(t)
	relay, admin := faultproxy.New(t, srv.Addr()), srv.Client(t)
	relay.Add(faultproxy.Rule{
		Match: faultproxy.Cmd("info"),
		Do:    faultproxy.RewriteText(strings.NewReplacer("role:master", "role:active-replica").Replace),
	})
	c := clienttest.Open(t, "redis://"+relay.Addr())
	ctx, cancel := context.WithTimeout(t.Context(), redistest.Hang/4)
	defer cancel()
	for _, err := range []error{lockAndUnlock(ctx, c, "lock"), c.Semaphore("permits").WithDefault(1).Acquire(ctx, 1), c.Ping(ctx)} {
		require.ErrorIs(t, err, holdfast.ErrDenied)
		require.ErrorContains(t, err, "WithoutReplicas")
	}
	require.False(t, exists(t, admin, "lock"))
	require.Equal(t, "1", admin.Get(ctx, "permits").Val())
	require.Equal(t, holdfast.CheckFailed, diagnoseReplicas(t, c).Status)
	require.NoError(t, lockAndUnlock(ctx, clienttest.Open(t, "redis://"+relay.Addr(), holdfast.WithoutReplicas()), "lock"))
}

func TestDiagnoseWarnsOfAWaitThatReturnsItsArgument(t *testing.T) {
	t.Parallel()
	relay := faultproxy.New(t, redistest.Start(t).Addr())
	relay.Add(faultproxy.Rule{Match: faultproxy.Subcommand("wait", "1000"), Do: faultproxy.Rewrite(func(string) string { return ":1000\r\n" })})
	check := diagnoseReplicas(t, clienttest.Open(t, "redis://"+relay.Addr()))
	require.Equal(t, holdfast.CheckWarning, check.Status)
	require.Contains(t, check.Detail, "WAIT 1000 returns 1000")
}

func TestDiagnoseSaysWhatItHasNotChecked(t *testing.T) {
	t.Parallel()
	srv := redistest.Start(t)
	srv.StartReplica(t)
	srv.StartReplica(t)
	require.Contains(t, diagnoseReplicas(t, clienttest.Open(t, srv.URL())).Detail, "the permissions on the replicas weren't checked")

	check := diagnoseReplicas(t, clienttest.Open(t, srv.URL(), holdfast.WithReplicas(1, longAckTime)))
	require.Equal(t, holdfast.CheckWarning, check.Status)
	require.Contains(t, check.Detail, "WithReplicas waits for only 1 of 2")
	require.Equal(t, holdfast.CheckOK, diagnoseReplicas(t, clienttest.Open(t, srv.URL(), holdfast.WithReplicas(2, longAckTime))).Status)
}
