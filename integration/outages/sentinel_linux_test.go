package outages

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/internal/topology"
	"github.com/holdfast-go/holdfast/integration/internal/wire"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// go-redis asks one sentinel for the master's address before each new connection. If that sentinel's packets are
// dropped, the client must move on to another.
func TestUnreachableSentinelIsReplaced(t *testing.T) {
	t.Parallel()
	const patience = 30 * time.Second
	ctx := t.Context()
	top := topology.Run(t, topology.Sentinel, topology.Options{DownAfter: patience})
	e := top.Endpoint()
	c, err := holdfast.Open("redis+sentinel://" + strings.Join(e.Addrs, ",") + "?master=" + e.MasterName)
	require.NoError(t, err)
	defer c.Close()
	works := func() bool {
		_, err := c.Lock(t.Name()).IsLocked(ctx)
		return err == nil
	}
	redistest.Eventually(t, works, "the client connects")

	var chosen *topology.Node
	redistest.Eventually(t, func() bool {
		for _, s := range top.Sentinels() {
			if list, err := s.Admin().ClientList(ctx).Result(); err == nil && strings.Contains(list, "flags=P") {
				chosen = s
			}
		}
		return chosen != nil
	}, "the client subscribes to a sentinel")
	mend, err := wire.LoseReplies(top.Ports(chosen)[0])
	require.NoError(t, err)
	defer func() { require.NoError(t, mend()) }()
	require.NoError(t, top.Nodes()[0].Admin().ClientKillByFilter(ctx, "type", "normal").Err())
	dropped := time.Now()
	redistest.Eventually(t, works, "the client asks another sentinel")
	t.Logf("calls work again after %v", time.Since(dropped))
}
