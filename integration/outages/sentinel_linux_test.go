//go:build verify

package outages

import (
	"context"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/internal/topology"
	"github.com/holdfast-go/holdfast/integration/internal/wire"
	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// go-redis asks one sentinel for the master's address before each new connection. If that sentinel's packets are
// dropped, the client must move on to another.
func TestUnreachableSentinelIsReplaced(t *testing.T) {
	t.Parallel()
	const downAfter = 30 * time.Second
	ctx := t.Context()
	top := topology.Run(t, topology.Sentinel, topology.Options{DownAfter: downAfter})
	e := top.Endpoint()
	c, err := holdfast.Open("redis+sentinel://" + strings.Join(e.Addrs, ",") + "?master=" + e.MasterName)
	require.NoError(t, err)
	defer c.Close()
	works := func() bool {
		_, err := c.Lock(t.Name()).IsLocked(ctx)
		return err == nil
	}
	redistest.Eventually(t, works, "the client connects")

	mend, err := wire.LoseReplies(top.Ports(chosenSentinel(t, top))[0])
	require.NoError(t, err)
	defer func() { require.NoError(t, mend()) }()
	require.NoError(t, top.Nodes()[0].Admin().ClientKillByFilter(ctx, "type", "normal").Err())
	dropped := time.Now()
	redistest.Eventually(t, works, "the client asks another sentinel")
	t.Logf("calls work again after %v", time.Since(dropped))
}

// The machine of the primary and of the client's sentinel is switched off.
func TestHoldSurvivesTheMachineOfItsPrimaryAndSentinel(t *testing.T) {
	t.Parallel()
	for name, connect := range map[string]func(*testing.T, topology.Endpoint) (*holdfast.Client, error){
		"Open": func(_ *testing.T, e topology.Endpoint) (*holdfast.Client, error) {
			return holdfast.Open("redis+sentinel://" + strings.Join(e.Addrs, ",") + "?master=" + e.MasterName)
		},
		"New": func(t *testing.T, e topology.Endpoint) (*holdfast.Client, error) {
			rdb := redis.NewFailoverClient(&redis.FailoverOptions{MasterName: e.MasterName, SentinelAddrs: e.Addrs})
			t.Cleanup(func() { rdb.Close() })
			return holdfast.New(rdb)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx, top := t.Context(), topology.Run(t, topology.Sentinel, topology.Options{})
			c, err := connect(t, top.Endpoint())
			require.NoError(t, err)
			defer c.Close()
			kept, err := c.Lock("kept").Lock(ctx)
			require.NoError(t, err)
			masters, err := top.Masters(ctx)
			require.NoError(t, err)
			for _, n := range top.Nodes() {
				redistest.Eventually(t, func() bool { return n.Admin().Exists(ctx, "kept").Val() == 1 }, "the replicas have the lock")
			}

			for _, n := range []*topology.Node{chosenSentinel(t, top), masters[0]} {
				mend, err := wire.LoseReplies(top.Ports(n)[0])
				require.NoError(t, err)
				defer func() { require.NoError(t, mend()) }()
				n.Kill()
			}
			off := time.Now()
			for i := 0; ; i++ {
				request, cancel := context.WithTimeout(ctx, 500*time.Millisecond)
				err := clienttest.DoConfirmed(request, c.Lock(strconv.Itoa(i)), func(context.Context) error { return nil })
				if cancel(); err == nil || time.Since(off) > time.Minute {
					break
				}
			}
			t.Logf("calls work again after %v", time.Since(off))
			require.NoError(t, kept.Extend(ctx, time.Minute), "the hold has survived")
		})
	}
}

// chosenSentinel returns the sentinel that the only client uses.
func chosenSentinel(t *testing.T, top *topology.Topology) *topology.Node {
	var chosen *topology.Node
	redistest.Eventually(t, func() bool {
		for _, s := range top.Sentinels() {
			if list, err := s.Admin().ClientList(t.Context()).Result(); err == nil && strings.Contains(list, "flags=P") {
				chosen = s
			}
		}
		return chosen != nil
	}, "the client subscribes to a sentinel")
	return chosen
}
