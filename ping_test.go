package holdfast_test

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"regexp"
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

// Ping names each problem that would keep locks from working.
func TestPingReportsProblems(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t, "--requirepass", "secret", "--maxmemory", "100mb")
	admin := s.Client(t, func(o *redis.Options) { o.Password = "secret" })
	as := func(user, password string) *holdfast.Client {
		return clienttest.New(t, s.Client(t, func(o *redis.Options) { o.Username, o.Password = user, password }))
	}
	good := as("", "secret")
	require.NoError(t, good.Ping(t.Context()))
	left, err := admin.Keys(t.Context(), "*").Result()
	require.NoError(t, err)
	require.Empty(t, left, "nothing is left")

	require.ErrorIs(t, as("", "wrong").Ping(t.Context()), holdfast.ErrDenied)
	acl := func(rules ...any) {
		require.NoError(t, admin.Do(t.Context(), append([]any{"acl", "setuser", "u", "reset", "on", ">p", "~*", "resetchannels"}, rules...)...).Err())
	}
	acl("+@all", "&other")
	require.ErrorContains(t, as("u", "p").Ping(t.Context()), "may not PUBLISH")
	acl("+@all", "-subscribe", "&*")
	err = as("u", "p").Ping(t.Context())
	require.ErrorIs(t, err, holdfast.ErrDenied)
	require.ErrorContains(t, err, "subscribe")
	acl("+@all", "-hset", "&*")
	require.ErrorContains(t, as("u", "p").Ping(t.Context()), "HSET")
	acl("+@all", "-info", "&*")
	require.NoError(t, as("u", "p").Ping(t.Context()))

	require.NoError(t, admin.ConfigSet(t.Context(), "maxmemory-policy", "allkeys-lru").Err())
	require.ErrorIs(t, good.Ping(t.Context()), holdfast.ErrEvicts)
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	require.ErrorIs(t, good.Ping(ended), context.Canceled)
}

// requireFails requires that Ping returns target with the given text, and that Diagnose blames the given check.
func requireFails(t *testing.T, c *holdfast.Client, check holdfast.CheckName, target error, text string) {
	t.Helper()
	err := c.Ping(t.Context())
	require.ErrorIs(t, err, target)
	require.ErrorContains(t, err, text)
	require.NotErrorIs(t, err, holdfast.ErrEvicts, "a readiness probe would tolerate it")
	require.NotErrorIs(t, err, holdfast.ErrNoPubSub, "a readiness probe would tolerate it")
	got := diagnose(t, c)[check]
	require.Equal(t, holdfast.CheckFailed, got.Status, got.Detail)
	require.NotEmpty(t, got.Advice)
}

func diagnose(t *testing.T, c *holdfast.Client) map[holdfast.CheckName]holdfast.Check {
	t.Helper()
	checks, err := c.Diagnose(t.Context())
	require.NoError(t, err)
	byName := make(map[holdfast.CheckName]holdfast.Check)
	for _, check := range checks {
		byName[check.Name] = check
	}
	return byName
}

// setUser gives the user "u" with the password "p" all keys and the given rules.
func setUser(t *testing.T, s *redistest.Server, rules ...any) {
	t.Helper()
	require.NoError(t, s.Client(t).Do(t.Context(), append([]any{"acl", "setuser", "u", "reset", "on", ">p", "~*", "resetchannels"}, rules...)...).Err())
}

func asUser(o *redis.Options) { o.Username, o.Password = "u", "p" }

// The errors that a readiness probe tolerates appear only while locks work.
func TestPingLimitationsHideNoFailure(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t, "--maxmemory", "100mb", "--maxmemory-policy", "volatile-lru")
	setUser(t, s, "+@all")
	c := clienttest.New(t, s.Client(t, asUser))
	err := c.Ping(t.Context())
	require.ErrorIs(t, err, holdfast.ErrEvicts)
	require.ErrorIs(t, err, holdfast.ErrNoPubSub)
	require.ErrorIs(t, err, holdfast.ErrDenied)
	require.NoError(t, c.Lock("n").Do(t.Context(), func(context.Context) error { return nil }))
	checks := diagnose(t, c)
	require.Equal(t, holdfast.CheckWarning, checks["eviction"].Status)
	require.Equal(t, holdfast.CheckWarning, checks["pubsub"].Status)

	require.NoError(t, s.Client(t).ConfigSet(t.Context(), "maxmemory", "1").Err())
	requireFails(t, c, "eviction", holdfast.ErrDenied, "OOM")
}

// uncounted hides the subscribers from the reply of the script that publishes on a channel, as a proxy may.
type uncounted struct{}

func (uncounted) DialHook(next redis.DialHook) redis.DialHook { return next }

func (uncounted) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return next
}

func (uncounted) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		if args := cmd.Args(); cmd.Name() == "eval" {
			args[1] = strings.ReplaceAll(fmt.Sprint(args[1]), "and subscribers or", "and 0 or")
		}
		return next(ctx, cmd)
	}
}

func TestDiagnoseWarnsIfPublishCountsNoSubscribers(t *testing.T) {
	t.Parallel()
	rdb := redistest.Start(t).Client(t)
	rdb.AddHook(uncounted{})
	c := clienttest.New(t, rdb)
	got := diagnose(t, c)["pubsub"]
	require.Equal(t, holdfast.CheckWarning, got.Status, got.Detail)
	require.Contains(t, got.Detail, "counted no subscriber")
	require.NoError(t, c.Ping(t.Context()), "waiters are notified")
}

func TestPingWaitsForReplicas(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	s := redistest.Start(t)
	requireFails(t, clienttest.New(t, s.Client(t), holdfast.WithReplicas(1, 10*time.Millisecond)), "replicas", holdfast.ErrNotReplicated, "0 of 1")

	s.StartReplica(t)
	require.NoError(t, clienttest.New(t, s.Client(t, clienttest.NoTimeouts), holdfast.WithReplicas(1, redistest.Hang/2)).Ping(t.Context()))
	require.Equal(t, holdfast.CheckWarning, diagnose(t, clienttest.New(t, s.Client(t), holdfast.WithoutReplicas()))["replicas"].Status)
}

func TestPingChecksEveryPrimary(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	cluster := redistest.StartCluster(t, 2, "--cluster-require-full-coverage", "no")
	nodes := cluster.Nodes()
	// A probe with a random key would find a fault on one of two nodes in half of the runs.
	const runs = 12

	t.Run("healthy", func(t *testing.T) {
		for _, mode := range []holdfast.ShardedPubSub{holdfast.Auto, holdfast.Off} {
			require.NoError(t, clienttest.New(t, cluster.Client(t), holdfast.WithShardedPubSub(mode)).Ping(t.Context()))
		}
	})

	t.Run("single-server client", func(t *testing.T) {
		setUser(t, nodes[0], "+@all", "-info", "-cluster", "&*")
		for _, rdb := range []*redis.Client{nodes[0].Client(t), nodes[0].Client(t, asUser)} {
			c := clienttest.New(t, rdb)
			for range runs {
				require.ErrorContains(t, c.Ping(t.Context()), "redis+cluster://")
			}
			requireFails(t, c, "topology", holdfast.ErrDenied, "MOVED")
		}
		// With a hash tag in the prefix, all locks are on one node.
		owner := cluster.Owner(t, keys.Slot("{app}:"))
		require.NoError(t, clienttest.New(t, owner.Client(t), holdfast.WithPrefix("{app}:")).Ping(t.Context()))
	})

	t.Run("one primary differs", func(t *testing.T) {
		rdb := cluster.Client(t, func(o *redis.ClusterOptions) { o.Username, o.Password = "u", "p" })
		setUser(t, nodes[0], "+@all", "&*")
		setUser(t, nodes[1], "+@all", "&*", "-hset")
		for _, c := range []*holdfast.Client{clienttest.New(t, rdb), clienttest.New(t, struct{ redis.UniversalClient }{rdb})} {
			for range runs {
				requireFails(t, c, "rights", holdfast.ErrDenied, nodes[1].Addr())
			}
		}
		c, admin := clienttest.New(t, rdb), nodes[1].Client(t)
		setUser(t, nodes[1], "+@all")
		require.NoError(t, errors.Join(
			admin.ConfigSet(t.Context(), "maxmemory", "100mb").Err(),
			admin.ConfigSet(t.Context(), "maxmemory-policy", "allkeys-lru").Err(),
		))
		for range runs {
			err := c.Ping(t.Context())
			require.ErrorIs(t, err, holdfast.ErrEvicts)
			require.ErrorIs(t, err, holdfast.ErrNoPubSub)
			require.NotContains(t, err.Error(), nodes[0].Addr())
		}
	})

	t.Run("one slot has no primary", func(t *testing.T) {
		for _, node := range nodes {
			require.NoError(t, node.Client(t).Do(t.Context(), "cluster", "delslots", 77).Err())
		}
		err := clienttest.New(t, cluster.Client(t), holdfast.WithCommandTimeout(time.Second)).Ping(t.Context())
		require.ErrorIs(t, err, holdfast.ErrUnavailable)
		require.NotErrorIs(t, err, holdfast.ErrNoPubSub)
		require.NotErrorIs(t, err, holdfast.ErrEvicts)
	})
}

func TestPingRecognizesASentinel(t *testing.T) {
	t.Parallel()
	sentinel := redistest.StartSentinel(t)
	require.NoError(t, clienttest.New(t, sentinel.Client(t)).Ping(t.Context()))
	requireFails(t, clienttest.New(t, sentinel.Server().Client(t)), "topology", holdfast.ErrDenied, "redis+sentinel://")
}

func TestDiagnoseWithoutAConnection(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	c := clienttest.New(t, s.Client(t, func(o *redis.Options) { o.DialerRetries = 1 }), holdfast.WithCommandTimeout(200*time.Millisecond))
	s.Kill()
	for name, check := range diagnose(t, c) {
		want := holdfast.CheckSkipped
		if name == "connection" {
			want = holdfast.CheckFailed
		}
		require.Equal(t, want, check.Status, name)
	}
	require.NoError(t, c.Close())
	_, err := c.Diagnose(t.Context())
	require.ErrorIs(t, err, holdfast.ErrClosed)
}

func TestDiagnoseSaysWhatACrashCanLose(t *testing.T) {
	t.Parallel()
	srv := redistest.Start(t, "--appendonly", "yes")
	admin := srv.Client(t)
	c := clienttest.New(t, srv.Client(t))
	for _, step := range []struct {
		command []any
		status  holdfast.CheckStatus
		detail  string
	}{
		{[]any{"config", "set", "appendfsync", "no"}, holdfast.CheckWarning, "can lose the held locks and permit counts"},
		{[]any{"config", "set", "appendfsync", "everysec"}, holdfast.CheckOK, "of the last 2 s"},
		{[]any{"config", "set", "appendfsync", "always"}, holdfast.CheckOK, "every write is flushed"},
		{[]any{"config", "set", "no-appendfsync-on-rewrite", "yes"}, holdfast.CheckWarning, "suspends fsync"},
		{[]any{"acl", "setuser", "default", "-config"}, holdfast.CheckOK, "appendfsync is unknown"},
	} {
		require.NoError(t, admin.Do(t.Context(), step.command...).Err())
		checks, err := c.Diagnose(t.Context())
		require.NoError(t, err)
		persistence := checks[6]
		require.EqualValues(t, "persistence", persistence.Name)
		require.Equal(t, step.status, persistence.Status, step.command)
		require.Contains(t, persistence.Detail, step.detail)
	}
}

// logOf returns what a client logs when it is created.
func logOf(t *testing.T, create func(holdfast.Option) (*holdfast.Client, error)) string {
	t.Helper()
	var log strings.Builder
	client, err := create(holdfast.WithLogger(slog.New(slog.NewTextHandler(&log, nil))))
	require.NoError(t, err)
	require.NoError(t, client.Close())
	return log.String()
}

func TestURLDurationWithoutUnitIsLogged(t *testing.T) {
	t.Parallel()
	for _, base := range []string{"redis://127.0.0.1:1?", "redis+cluster://127.0.0.1:1?", "redis+sentinel://127.0.0.1:1?master=m&"} {
		for _, name := range []string{"read_timeout", "write_timeout", "dial_timeout", "pool_timeout", "dialer_retry_timeout", "min_retry_backoff", "max_retry_backoff"} {
			url := base + name + "=1500"
			rdb, err := holdfast.Dial(url)
			require.NoError(t, err)
			for _, log := range []string{
				logOf(t, func(o holdfast.Option) (*holdfast.Client, error) { return holdfast.Open(url, o) }),
				logOf(t, func(o holdfast.Option) (*holdfast.Client, error) { return holdfast.New(rdb, o) }),
			} {
				require.Equal(t, 1, strings.Count(log, "level=WARN"), "%s: %s", url, log)
				require.Contains(t, log, name+" is 25m0s")
				require.Contains(t, log, name+"=1500ms")
			}
			require.NoError(t, rdb.Close())
		}
	}
}

func TestIntendedDurationIsNotLogged(t *testing.T) {
	t.Parallel()
	for _, query := range []string{
		"", "read_timeout=2", "read_timeout=99", "read_timeout=-1", "read_timeout=1500ms", "read_timeout=25m",
		"read_timeout=1500&read_timeout=25m", "conn_max_idle_time=1800",
	} {
		require.Empty(t, logOf(t, func(o holdfast.Option) (*holdfast.Client, error) {
			return holdfast.Open("redis://127.0.0.1:1?"+query, o, holdfast.WithReplicas(1, time.Millisecond))
		}), query)
	}
}

func TestURLDurationWithoutUnitIsDiagnosed(t *testing.T) {
	t.Parallel()
	client, err := holdfast.Open(redistest.For(t).URL()+"?read_timeout=1500&dial_timeout=500", holdfast.WithCommandTimeout(redistest.Hang))
	require.NoError(t, err)
	defer client.Close()
	require.NoError(t, client.Ping(t.Context()))
	check := diagnose(t, client)["connection"]
	require.Equal(t, holdfast.CheckWarning, check.Status)
	require.Contains(t, check.Advice, "read_timeout=1500ms")
	require.Contains(t, check.Advice, "dial_timeout=500ms")
}

// Such a timeout often makes the check fail, and that must not hide the warning.
func TestReplicaTimeoutWithoutUnitIsLoggedAndDiagnosed(t *testing.T) {
	t.Parallel()
	open := func(o holdfast.Option) (*holdfast.Client, error) {
		return holdfast.Open(redistest.For(t).URL(), o, holdfast.WithReplicas(1, 100))
	}
	require.Regexp(t, `level=WARN.*100ns.*100\*time.Millisecond`, logOf(t, open))

	client, err := open(holdfast.WithCommandTimeout(redistest.Hang))
	require.NoError(t, err)
	defer client.Close()
	check := diagnose(t, client)["replicas"]
	require.Equal(t, holdfast.CheckFailed, check.Status)
	require.ErrorIs(t, check.Err, holdfast.ErrNotReplicated)
	require.Contains(t, check.Detail, "100ns")
	require.Contains(t, check.Advice, "100*time.Millisecond")
}

func TestLeftoversInThePrefixAreRefused(t *testing.T) {
	t.Parallel()
	for prefix, cause := range map[string]string{"app:\r": "a carriage return", "${APP}:": "a variable", `"app":`: "quotes"} {
		_, err := holdfast.Open(redistest.For(t).URL(), holdfast.WithPrefix(prefix))
		require.ErrorIs(t, err, holdfast.ErrInvalid)
		require.ErrorContains(t, err, "has "+cause)
		require.ErrorContains(t, err, "stop them first, or keep it with WithNameMapper")
	}
}

func TestSentinelThatRefusesTheSubscriptionIsReported(t *testing.T) {
	t.Parallel()
	t.Run("a channel", func(t *testing.T) { testRefusedSubscription(t, "+subscribe", "resetchannels", "&+switch-master") })
	t.Run("the command", func(t *testing.T) { testRefusedSubscription(t, "allchannels") })
}

func testRefusedSubscription(t *testing.T, given ...string) {
	t.Parallel()
	sentinel := redistest.StartSentinel(t)
	admin := sentinel.Server().Client(t)
	require.NoError(t, admin.ACLSetUser(t.Context(), "watcher", append(given, "on", ">pa55word", "+sentinel")...).Err())
	down := fmt.Sprint("127.0.0.1:", redistest.ReservePort(t))
	url := fmt.Sprintf("redis+sentinel://%s,%s?master=%s&sentinel_username=watcher&sentinel_password=pa55word",
		sentinel.SentinelAddr(), down, sentinel.MasterName())
	waiting, client := clienttest.Open(t, url), clienttest.Open(t, url, holdfast.WithoutReplicas())
	require.Equal(t, holdfast.CheckFailed, diagnose(t, waiting)["rights"].Status, "it waits for no replica")
	sentinel.Master().StartReplica(t)
	require.Equal(t, holdfast.CheckWarning, diagnose(t, clienttest.Open(t, url))["rights"].Status, "it follows a failover anyway")

	check := diagnose(t, client)["rights"]
	require.Equal(t, holdfast.CheckFailed, check.Status)
	require.ErrorIs(t, check.Err, holdfast.ErrDenied)
	require.NotContains(t, check.Err.Error(), "pa55word")

	require.Contains(t, check.Advice, "append those rules to the user's line in its configuration or aclfile")
	rules := regexp.MustCompile(`ACL SETUSER watcher ([^,]*),`).FindStringSubmatch(check.Advice)
	require.NotNil(t, rules, check.Advice)
	require.NoError(t, admin.ACLSetUser(t.Context(), "watcher", strings.Fields(rules[1])...).Err())
	checks := diagnose(t, client)
	require.Equal(t, holdfast.CheckOK, checks["rights"].Status)
	require.Equal(t, holdfast.CheckWarning, checks["topology"].Status, "the sentinel that is down is no failure")
	require.Contains(t, checks["topology"].Detail, down)
}

func TestPingSaysToOmitWithReplicasWithoutWAIT(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t, "--rename-command", "WAIT", "")
	c := clienttest.New(t, s.Client(t), holdfast.WithReplicas(1, time.Second))
	requireFails(t, c, "replicas", holdfast.ErrDenied, "omit WithReplicas")
}

func TestPingNamesMaxclients(t *testing.T) {
	t.Parallel()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	require.NoError(t, err)
	file := redistest.CertificateFile(t, key)
	for form, args := range map[string][]string{"redis://%s": nil, "rediss://%s?tls_ca_file=" + file: redistest.TLSArgs(file)} {
		s := redistest.Start(t, args...)
		admin := s.Client(t)
		require.NoError(t, admin.ConfigSet(t.Context(), "maxclients", "1").Err())
		c := clienttest.Open(t, fmt.Sprintf(form, admin.Options().Addr), holdfast.WithCommandTimeout(time.Second))
		// On a machine that stalls, a call can time out before it has seen the server's refusal.
		redistest.Eventually(t, func() bool {
			err := c.Ping(t.Context())
			require.Error(t, err)
			return strings.Contains(err.Error(), "maxclients")
		}, "Ping names maxclients")
		redistest.Eventually(t, func() bool {
			_, err := c.Lock("a").TryLock(t.Context())
			require.ErrorIs(t, err, holdfast.ErrUnavailable)
			return strings.Contains(err.Error(), "maxclients")
		}, "TryLock names maxclients")
	}
}
