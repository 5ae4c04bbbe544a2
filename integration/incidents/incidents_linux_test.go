//go:build verify

package incidents

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/internal/topology"
	"github.com/holdfast-go/holdfast/integration/internal/wire"
)

const (
	// An incident begins just before the first renewal of a default lease. A test ends when that lease would have expired.
	beginsAt, endsAt = 8 * time.Second, 33 * time.Second
	// outage is how long a single server hangs or is off.
	outage = 6 * time.Second
	// muchLater is by how much holdfast may be served later than go-redis. It covers a timeout and a pause before a handshake.
	muchLater = 5 * time.Second
	// slowestControl limits what go-redis excuses after a primary is back. Its cluster client can keep a dead node for a minute.
	slowestControl = 4 * time.Second
)

// The terms of "How long a failover may take" in docs/reliability.md.
const (
	sentinelFailover = 2 * time.Second         // after down-after-milliseconds
	tlsReconnect     = 4500 * time.Millisecond // a client spreads its handshakes
	replicaPause     = 2 * time.Second         // the new primary has one replica fewer
)

// incident strikes the primary, and blocks until the deployment has one that works.
type incident func(t *testing.T, d *deployment)

var incidents = map[string]incident{
	"restart": func(t *testing.T, d *deployment) { require.NoError(t, d.primary.Restart()) },
	"hung": func(t *testing.T, d *deployment) { // its kernel accepts connections
		require.NoError(t, d.primary.Pause())
		d.awaitPrimary(t, d.primary.Resume)
	},
	"off": func(t *testing.T, d *deployment) {
		mend, err := wire.LoseReplies(d.primaryPort())
		require.NoError(t, err)
		d.primary.Kill()
		d.awaitPrimary(t, func() error {
			if err := mend(); err != nil {
				return err
			}
			return d.primary.Restart()
		})
	},
	"dropped": lasting(wire.DropConnections),
	"dials":   lasting(wire.HangDials),
}

// awaitPrimary brings a single server back after the outage. Elsewhere it blocks until a replica has taken over, and the old
// primary returns only after the test.
func (d *deployment) awaitPrimary(t *testing.T, bringBack func() error) {
	if d.Kind() == topology.Single {
		time.Sleep(outage)
		require.NoError(t, bringBack())
		return
	}
	t.Cleanup(func() { assert.NoError(t, bringBack()) })
	_, err := d.AwaitMaster(t.Context(), tag, d.primary)
	require.NoError(t, err)
}

// lasting returns an incident of the network that lasts until the end of the test, while the primary works.
func lasting(strike func(port int) (mend func() error, err error)) incident {
	return func(t *testing.T, d *deployment) {
		mend, err := strike(d.primaryPort())
		require.NoError(t, err)
		t.Cleanup(func() { assert.NoError(t, mend()) })
	}
}

func TestIncidents(t *testing.T) {
	for _, kind := range []topology.Kind{topology.Single, topology.Sentinel, topology.Cluster} {
		for _, s := range []security{withoutTLS, withTLS} {
			for name, strike := range incidents {
				t.Run(fmt.Sprint(kind, "/", s, "/", name), func(t *testing.T) {
					t.Parallel()
					later := muchLater
					if kind == topology.Sentinel && s == withTLS {
						later = tlsReconnect + replicaPause
					}
					testIncident(t, deploy(t, kind, s, 2*time.Second), strike, later)
				})
			}
		}
	}
}

// testIncident fails if holdfast loses a hold, or is served more than later after go-redis.
func testIncident(t *testing.T, d *deployment, strike incident, later time.Duration) {
	const each = 8 // go-redis asks the nodes of a cluster in random order, so a fault may hit only a few clients
	clients := slices.Concat(d.connect(t, control, each), d.connect(t, opened, each), d.connect(t, advised, each))
	var back time.Duration
	seen := watch(t, clients, 400*time.Millisecond, endsAt, func() {
		time.Sleep(beginsAt)
		struckAt := time.Now()
		strike(t, d)
		back = time.Since(struckAt)
	})
	t.Logf("a primary worked after %v; %v", back.Round(100*time.Millisecond), seen)
	for _, s := range []setup{opened, advised} {
		assert.Empty(t, seen[s].lost, s)
		assert.LessOrEqual(t, seen[s].gap, min(seen[control].gap, back+slowestControl)+later, s)
	}
}

// The read needs a pipeline, for which go-redis would open a second connection.
func TestQuietClientIsServedWhileDialsHang(t *testing.T) {
	const lease = 6 * time.Second
	for _, s := range []setup{opened, advised} {
		t.Run(string(s), func(t *testing.T) {
			t.Parallel()
			d := deploy(t, topology.Single, withoutTLS, 0)
			l := d.holdfast(t, s, holdfast.WithLease(lease)).Lock("n")
			hold, err := l.Lock(t.Context())
			require.NoError(t, err)
			incidents["dials"](t, d)

			isLocked, err := l.IsLocked(t.Context())
			assert.NoError(t, err)
			assert.True(t, isLocked)
			time.Sleep(2 * lease)
			require.NoError(t, context.Cause(hold.Context()))
		})
	}
}

// watch lets the clients work for a time, while it calls meanwhile.
func watch(t *testing.T, clients []*client, pause, length time.Duration, meanwhile func()) map[setup]summary {
	start := time.Now()
	var working sync.WaitGroup
	for _, c := range clients {
		working.Go(func() { c.work(t.Context(), pause, start.Add(length)) })
	}
	t.Cleanup(working.Wait) // if meanwhile fails the test
	meanwhile()
	working.Wait()
	return summarize(clients, start, time.Now())
}
