package holdfast_test

import (
	"context"
	"net"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// inTurn makes a client connect to each of the servers in turn, as a load balancer does.
func inTurn(servers ...*redistest.Server) func(*redis.Options) {
	var dials atomic.Int64
	return func(o *redis.Options) {
		o.Dialer = func(ctx context.Context, network, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, network, servers[int(dials.Add(1)-1)%len(servers)].Addr())
		}
	}
}

func TestDiagnoseNamesTwoPrimariesBehindOneAddress(t *testing.T) {
	t.Parallel()
	a, b := redistest.Start(t), redistest.Start(t)
	for _, srv := range []*redistest.Server{a, b} {
		setUser(t, srv, "+@all", "-@dangerous") // no channels, so that the check of pub/sub can't hang
	}
	checks := diagnose(t, clienttest.New(t, a.Client(t, asUser, inTurn(a, b))))
	require.Equal(t, holdfast.CheckFailed, checks["topology"].Status)
	require.Contains(t, checks["topology"].Detail, "more than one primary")
	require.ErrorIs(t, checks["topology"].Err, holdfast.ErrDenied)
	require.Equal(t, holdfast.CheckSkipped, checks["pubsub"].Status)
	for _, srv := range []*redistest.Server{a, b} {
		require.Empty(t, srv.Client(t).Keys(t.Context(), "*").Val())
	}
}

func TestDiagnoseTakesNothingElseForASecondPrimary(t *testing.T) {
	t.Parallel()
	for name, connect := range map[string]func(*testing.T, *redistest.Server) *redis.Client{
		"another database and a pool of one": func(t *testing.T, srv *redistest.Server) *redis.Client {
			return srv.Client(t, func(o *redis.Options) { o.DB, o.PoolSize = 3, 1 })
		},
		"few permissions": func(t *testing.T, srv *redistest.Server) *redis.Client {
			setUser(t, srv, "+eval", "+evalsha", "+time", "+hlen", "+hkeys", "+hexists", "+pttl", "+pexpire", "+hdel", "+hset")
			return srv.Client(t, asUser)
		},
		"a key that is lost": func(t *testing.T, srv *redistest.Server) *redis.Client {
			proxy, admin := faultproxy.New(t, srv.Addr()), srv.Client(t)
			proxy.Add(faultproxy.Rule{Match: faultproxy.Cmd("hdel"), Do: faultproxy.Rewrite(func(string) string {
				admin.FlushAll(context.Background())
				return ":0\r\n"
			})})
			return srv.Client(t, func(o *redis.Options) { o.Addr = proxy.Addr() })
		},
		"connections that reach a replica": func(t *testing.T, srv *redistest.Server) *redis.Client {
			proxy := faultproxy.New(t, srv.Addr())
			proxy.Add(faultproxy.Rule{Match: faultproxy.Cmd("hdel"), Times: 3, Do: faultproxy.Refusal("READONLY You can't write against a read only replica.")})
			return srv.Client(t, func(o *redis.Options) { o.Addr = proxy.Addr() })
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			rdb := connect(t, redistest.Start(t))
			got := diagnose(t, clienttest.New(t, rdb))["topology"]
			require.Equal(t, holdfast.CheckOK, got.Status, got.Detail)
		})
	}
}

func TestDiagnoseWarnsOnceOfBothRisksIfINFOIsDenied(t *testing.T) {
	t.Parallel()
	warningsOf := func(rdb *redis.Client) (found []string) {
		for _, check := range diagnose(t, clienttest.New(t, rdb)) {
			if check.Status == holdfast.CheckWarning && strings.Contains(check.Advice, "+info") {
				found = append(found, check.Detail)
			}
		}
		return found
	}
	srv := redistest.Start(t)
	setUser(t, srv, "+@all", "-@dangerous", "&*")
	warnings := warningsOf(srv.Client(t, asUser))
	require.Len(t, warnings, 1)
	require.Regexp(t, "restart.*evict", warnings[0])

	lacksInfo := faultproxy.New(t, srv.Addr())
	lacksInfo.Add(faultproxy.Rule{Match: faultproxy.Cmd("info"), Do: faultproxy.Refusal("ERR unknown command 'info'")})
	require.Empty(t, warningsOf(srv.Client(t, func(o *redis.Options) { o.Addr = lacksInfo.Addr() })))
}

func TestDiagnoseReportsEvictionsWithoutAPolicy(t *testing.T) {
	t.Parallel()
	srv := redistest.Start(t)
	hidden := regexp.MustCompile(`(?m)^(maxmemory|evicted_keys|run_id).*\n`)
	for info, want := range map[string]holdfast.Check{
		"run_id:a\r\nevicted_keys:0\r\n": {Status: holdfast.CheckSkipped, Detail: "ten minutes"},
		"run_id:a\r\nevicted_keys:7\r\n": {Status: holdfast.CheckWarning, Detail: "7 keys.*ten minutes"},
		"run_id:0\r\nevicted_keys:7\r\n": {Status: holdfast.CheckWarning, Detail: "7 keys.*don't notice"},
	} {
		proxy := faultproxy.New(t, srv.Addr())
		proxy.Add(faultproxy.Rule{Match: faultproxy.Cmd("info"), Do: faultproxy.RewriteText(func(text string) string {
			return info + hidden.ReplaceAllString(text, "")
		})})
		got := diagnose(t, clienttest.New(t, srv.Client(t, func(o *redis.Options) { o.Addr = proxy.Addr() })))["eviction"]
		require.Equal(t, want.Status, got.Status, info)
		require.Regexp(t, want.Detail, got.Detail)
		require.NoError(t, got.Err, "Ping doesn't report it")
	}
}
