package holdfast_test

import (
	"context"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// claimsCluster changes the reply to INFO as Envoy does, which leaves that to HELLO alone.
type claimsCluster struct{}

func (claimsCluster) DialHook(next redis.DialHook) redis.DialHook { return next }

func (h claimsCluster) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		defer h.change(cmd)
		return next(ctx, cmd)
	}
}

func (h claimsCluster) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(ctx context.Context, cmds []redis.Cmder) error {
		defer h.change(cmds...)
		return next(ctx, cmds)
	}
}

func (claimsCluster) change(cmds ...redis.Cmder) {
	for _, cmd := range cmds {
		if info, ok := cmd.(*redis.StringCmd); ok && cmd.Name() == "info" {
			info.SetVal(strings.ReplaceAll(info.Val(), "_mode:standalone", "_mode:cluster"))
		}
	}
}

func TestDiagnoseAdvisesAClusterURLOnlyForARealNode(t *testing.T) {
	t.Parallel()
	proxied := redistest.Start(t).Client(t)
	proxied.AddHook(claimsCluster{})
	require.Contains(t, proxied.Info(t.Context()).Val(), "_mode:cluster")
	got := diagnose(t, clienttest.New(t, proxied))["topology"]
	require.Equal(t, holdfast.CheckOK, got.Status, got.Detail)
	require.Empty(t, got.Advice)

	got = diagnose(t, clienttest.New(t, redistest.StartCluster(t, 1).Nodes()[0].Client(t)))["topology"]
	require.Equal(t, holdfast.CheckWarning, got.Status, got.Detail)
	require.Contains(t, got.Advice, "redis+cluster://")
}

func TestDiagnoseAdvisesChannelsOnlyForAMissingPermission(t *testing.T) {
	t.Parallel()
	const grant, enable = "grant the channels", "support pub/sub"
	requireAdvice := func(t *testing.T, rdb *redis.Client, want string) {
		t.Helper()
		got := diagnose(t, clienttest.New(t, rdb))["pubsub"]
		require.ErrorIs(t, got.Err, holdfast.ErrNoPubSub)
		require.ErrorIs(t, got.Err, holdfast.ErrDenied)
		require.Contains(t, got.Advice, want)
	}
	t.Run("renamed", func(t *testing.T) {
		requireAdvice(t, redistest.Start(t, "--rename-command", "SUBSCRIBE", "").Client(t), enable)
		requireAdvice(t, redistest.Start(t, "--rename-command", "SUBSCRIBE", "", "--rename-command", "PUBLISH", "").Client(t), enable)
		requireAdvice(t, redistest.Start(t, "--rename-command", "PUBLISH", "").Client(t), enable)
	})
	srv := redistest.Start(t)
	for _, reply := range []string{"ERR SUBSCRIBE is disabled", "ERR SUBSCRIBE is not supported in cluster mode yet", "ERR command 'subscribe' not support"} {
		t.Run(reply, func(t *testing.T) {
			p := faultproxy.New(t, srv.Addr())
			p.Add(faultproxy.Rule{Match: faultproxy.Cmd("subscribe"), Do: faultproxy.Refusal(reply)})
			requireAdvice(t, srv.Client(t, func(o *redis.Options) { o.Addr = p.Addr() }), enable)
		})
	}
	for name, rules := range map[string][]any{"channels": {"+@all"}, "SUBSCRIBE": {"+@all", "&*", "-subscribe"}, "PUBLISH": {"+@all", "&*", "-publish"}} {
		t.Run("without "+name, func(t *testing.T) {
			setUser(t, srv, rules...)
			requireAdvice(t, srv.Client(t, asUser), grant)
		})
	}
}

func TestDiagnoseAdvisesINFOOnlyForAMissingPermission(t *testing.T) {
	t.Parallel()
	node := redistest.StartCluster(t, 1).Nodes()[0]
	checks := diagnose(t, clienttest.New(t, node.Client(t, func(o *redis.Options) { o.DB = 3 })))
	require.Equal(t, holdfast.CheckSkipped, checks["eviction"].Status)
	require.NotContains(t, checks["eviction"].Advice, "allow this user")

	setUser(t, node, "+@all", "&*", "-info")
	require.Contains(t, diagnose(t, clienttest.New(t, node.Client(t, asUser)))["eviction"].Advice, "allow this user INFO")
}

// The primary's own setting counts, because a failover makes the primary a replica.
func TestDiagnoseWarnsOfAPrimaryThatWouldBeAWritableReplica(t *testing.T) {
	t.Parallel()
	srv := redistest.Start(t)
	c := clienttest.New(t, srv.Client(t))
	require.Equal(t, holdfast.Check{Name: "replicas", Status: holdfast.CheckOK, Detail: "none connected"}, diagnose(t, c)["replicas"])

	require.NoError(t, srv.Client(t).ConfigSet(t.Context(), "replica-read-only", "no").Err())
	for _, c := range []*holdfast.Client{c, clienttest.New(t, srv.Client(t), holdfast.WithoutReplicas())} {
		got := diagnose(t, c)["replicas"]
		require.Equal(t, holdfast.CheckWarning, got.Status, got.Detail)
		require.Contains(t, got.Advice, "set replica-read-only yes")
		require.NoError(t, c.Ping(t.Context()))
	}
}

func TestDiagnoseSaysThatReplicaReadOnlyIsUnknownWithoutCONFIG(t *testing.T) {
	t.Parallel()
	managed, srv := redistest.Start(t, "--rename-command", "CONFIG", ""), redistest.Start(t)
	setUser(t, srv, "+@all", "&*", "-config")
	for advice, rdb := range map[string]*redis.Client{
		"check it with CONFIG GET replica-read-only":                                managed.Client(t),
		"allow this user CONFIG GET, or check it with CONFIG GET replica-read-only": srv.Client(t, asUser),
	} {
		got := diagnose(t, clienttest.New(t, rdb))["replicas"]
		require.Equal(t, holdfast.CheckOK, got.Status, got.Detail)
		require.Contains(t, got.Detail, "replica-read-only is unknown")
		require.Equal(t, advice, got.Advice)
	}
}

func TestDiagnoseAdvisesCONFIGOnlyForAMissingPermission(t *testing.T) {
	t.Parallel()
	managed := redistest.Start(t, "--appendonly", "yes", "--rename-command", "CONFIG", "")
	got := diagnose(t, clienttest.New(t, managed.Client(t)))["persistence"]
	require.Contains(t, got.Detail, "appendfsync is unknown")
	require.NotContains(t, got.Advice, "allow this user")

	srv := redistest.Start(t, "--appendonly", "yes")
	setUser(t, srv, "+@all", "&*", "-config")
	require.Contains(t, diagnose(t, clienttest.New(t, srv.Client(t, asUser)))["persistence"].Advice, "allow this user CONFIG GET")
}
