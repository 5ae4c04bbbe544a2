package security

import (
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// Ping passes with exactly the Lock row, and reports each missing permission of it that locks or notifications need.
func TestACLPingNeedsTheLockRow(t *testing.T) {
	all := documented(t)["Lock"]
	for _, lacks := range append([]string{"nothing"}, all.commands...) {
		t.Run(lacks, func(t *testing.T) {
			less := all
			less.commands = without(all.commands, lacks)
			p := newPair(t, less)
			err := p.a.Ping(bounded(t))
			switch {
			case lacks == "nothing", lacks == "unsubscribe", onlyQueueNeeds(t, "Lock", lacks):
				require.NoError(t, err)
			case lacks == "publish", lacks == "subscribe":
				require.ErrorIs(t, err, holdfast.ErrNoPubSub)
			default:
				require.ErrorIs(t, err, holdfast.ErrDenied)
				require.NotErrorIs(t, err, holdfast.ErrNoPubSub)
				// The user and the prefix are named after the test.
				require.Contains(t, strings.ToLower(strings.ReplaceAll(err.Error(), strings.TrimSuffix(p.prefix, ":"), "")), lacks)
			}
			left, err := redistest.For(t).Client(t).Keys(t.Context(), p.prefix+"*").Result()
			require.NoError(t, err)
			require.Empty(t, left)
		})
	}
}

func TestACLPingOnACluster(t *testing.T) {
	rows := documented(t)
	r := rows["Lock"]
	r.commands = slices.Concat(r.commands, rows["on a cluster"].commands)
	cluster := redistest.StartCluster(t, 2)
	for _, node := range cluster.Nodes() {
		r.make(t, node.Client(t), "app", "app:")
	}
	c := open(t, "redis+cluster://app:"+escaped+"@"+strings.Join(cluster.Addrs(), ","), holdfast.WithPrefix("app:"))
	require.NoError(t, c.Ping(bounded(t)))
}

func TestDiagnoseReportsTLS(t *testing.T) {
	ca := newAuthority(t, "ca")
	cert := ca.issue(t, "server", true, tomorrow())
	s := startTLS(t, ca, cert, "--requirepass", password)
	unverified := trusting(ca, cert)
	unverified["skip_verify"] = "true"
	for want, parameters := range map[holdfast.CheckStatus]map[string]string{
		holdfast.CheckOK:      trusting(ca, cert),
		holdfast.CheckWarning: unverified,
		holdfast.CheckFailed:  trusting(newAuthority(t, "other"), cert),
	} {
		checks, err := open(t, s.url("rediss", s.addr, parameters)).Diagnose(bounded(t))
		require.NoError(t, err)
		tls := checks[slices.IndexFunc(checks, func(c holdfast.Check) bool { return c.Name == "tls" })]
		require.Equal(t, want, tls.Status, "%v", checks)
	}
}
