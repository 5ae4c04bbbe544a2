//go:build verify

package incidents

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/internal/topology"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// The handshakes of a fleet must not keep Redis busy after a stall. The control runs on its own server, and afterwards.
func TestFleetWithTLSRecoversFromAStall(t *testing.T) {
	const clients, stallsAt, length = 100, 3 * time.Second, 16 * time.Second
	for _, kind := range []topology.Kind{topology.Single, topology.Cluster} {
		for _, stall := range []time.Duration{200 * time.Millisecond, 2 * time.Second} {
			seen := make(map[setup]summary)
			for _, s := range []setup{opened, control} {
				t.Run(fmt.Sprint(kind, "/", stall, "/", s), func(t *testing.T) {
					d := deploy(t, kind, withTLS, redistest.Hang)
					seen[s] = watch(t, d.connect(t, s, clients), 200*time.Millisecond, length, func() {
						time.Sleep(stallsAt)
						require.NoError(t, d.primary.Pause())
						time.Sleep(stall)
						require.NoError(t, d.primary.Resume())
					})[s]
					t.Log(seen[s])
				})
			}
			assert.Empty(t, seen[opened].lost, "%s, %v", kind, stall)
			assert.LessOrEqual(t, seen[opened].gap, min(seen[control].gap, stall+slowestControl)+muchLater, "%s, %v", kind, stall)
		}
	}
}

// go-redis refills its idle connections all at once. If Open allowed that, the handshakes would keep Redis too busy to serve calls.
// A fast machine may recover anyway, so a test of package dial checks the setting itself.
func TestFleetWithTLSAndMinIdleConnsRecoversFromClosedConnections(t *testing.T) {
	const (
		clients      = 40
		minIdleConns = 4
		closesAt     = 3 * time.Second
		length       = 16 * time.Second
	)
	seen := make(map[setup]summary)
	for _, s := range []setup{opened, control} {
		t.Run(string(s), func(t *testing.T) {
			d := deploy(t, topology.Single, withTLS, 0)
			d.minIdleConns = minIdleConns
			seen[s] = watch(t, d.connect(t, s, clients), 200*time.Millisecond, length, func() {
				time.Sleep(closesAt)
				require.NoError(t, d.primary.Admin().ClientKillByFilter(t.Context(), "type", "normal").Err())
			})[s]
			t.Log(seen[s])
		})
	}
	assert.Empty(t, seen[opened].lost)
	assert.LessOrEqual(t, seen[opened].gap, min(seen[control].gap, slowestControl)+muchLater)
}

// A handshake outlasts the attempt that began it, and its connection arrives while the client pauses before the next one.
func TestSlowHandshakesFailNoCall(t *testing.T) {
	const clients = 12 // the pause is random
	d := deploy(t, topology.Single, withTLS, 0)
	url := "rediss://" + slowRelay(t, d.primary.Addr(), relayDelays{accept: 2 * time.Second}) + "?tls_ca_file=" + d.caFile
	calls := []func(*holdfast.Client, string) error{
		func(c *holdfast.Client, _ string) error { return c.Ping(t.Context()) },
		func(c *holdfast.Client, name string) error {
			return c.Lock(name).Do(t.Context(), func(context.Context) error { return nil }, holdfast.Wait(0))
		},
		func(c *holdfast.Client, name string) error {
			_, err := c.Lock(name).IsLocked(t.Context())
			return err
		},
	}
	var all sync.WaitGroup
	for i := range clients * len(calls) {
		c, err := holdfast.Open(url)
		require.NoError(t, err)
		all.Go(func() {
			assert.NoError(t, calls[i%len(calls)](c, fmt.Sprint("n", i)))
			assert.NoError(t, c.Close())
		})
	}
	all.Wait()
}
