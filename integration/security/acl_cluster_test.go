package security

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/rlock"
)

// On a cluster a user needs the additional permissions in the docs. Without access to sharded channels, waiters use
// plain channels or poll.
func TestACLCluster(t *testing.T) {
	rows := documented(t)
	besides := rows["on a cluster"]
	require.NotEmpty(t, besides.commands)
	cluster := redistest.StartCluster(t, 2)
	for _, lacks := range append([]string{"nothing"}, besides.commands...) {
		t.Run(lacks, func(t *testing.T) {
			t.Parallel()
			r := rows["Lock"]
			r.commands = append(without(r.commands, "-"), without(besides.commands, lacks)...)
			name := strings.ReplaceAll(lacks, "|", "-")
			p := &pair{t: t, prefix: name + ":"}
			for _, node := range cluster.Nodes() {
				r.make(t, node.Client(t), name, p.prefix)
			}
			url := "redis+cluster://" + name + ":" + escaped + "@" + strings.Join(cluster.Addrs(), ",")
			opts := []holdfast.Option{holdfast.WithPrefix(p.prefix), holdfast.WithLease(lease), holdfast.WithPollFallback(50 * time.Millisecond), holdfast.WithObserver(p.observe), p.log.option()}
			p.a, p.b = open(t, url, opts...), open(t, url, opts...)
			err := p.lock(bounded(t), func(c *holdfast.Client) rlock.Locker { return c.Lock("n") })
			if lacks != "cluster|slots" {
				require.NoError(t, err)
				return
			}
			require.ErrorIs(t, err, holdfast.ErrDenied)
			require.ErrorContains(t, err, "cluster")
		})
	}
}

// A database other than 0 has to be selected.
func TestACLDatabase(t *testing.T) {
	rows := documented(t)
	for _, selects := range []bool{true, false} {
		r := rows["Lock"]
		if selects {
			r.commands = append(without(r.commands, "-"), rows["in a database other than 0"].commands...)
		}
		name := map[bool]string{true: "selects", false: "selects-not"}[selects]
		url := strings.Replace(r.user(t, name, name+":"), "/0?", "/3?", 1)
		err := open(t, url, holdfast.WithPrefix(name+":")).Lock("n").Do(bounded(t), func(context.Context) error { return nil })
		if selects {
			require.NoError(t, err)
		} else {
			require.ErrorIs(t, err, holdfast.ErrDenied)
			require.ErrorContains(t, err, "select")
		}
	}
}
