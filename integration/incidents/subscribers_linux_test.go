//go:build verify

package incidents

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/integration/internal/topology"
	"github.com/holdfast-go/holdfast/integration/internal/wire"
	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/conn/dial"
	"github.com/holdfast-go/holdfast/internal/conn/timeouts"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/pubsub"
)

// Each topology dials a subscription in its own way, and must hand its socket to the hub.
func TestSubscriberKeepsItsTLSConnectionUnlessItIsDead(t *testing.T) {
	const ackTimeout, length = 1500 * time.Millisecond, 2 * time.Second
	for _, kind := range []topology.Kind{topology.Single, topology.Sentinel, topology.Cluster} {
		t.Run(string(kind), func(t *testing.T) {
			d := deploy(t, kind, withTLS, redistest.Hang)
			rdb, err := dial.NewClient(d.url(), dial.Defaults{Private: true, Timeouts: timeouts.Set{Overdue: ackTimeout, Stall: redistest.Never, Socket: redistest.Never}})
			require.NoError(t, err)
			defer func() { assert.NoError(t, rdb.Close()) }()
			tasks := task.NewGroup()
			defer tasks.Stop()
			hub := pubsub.New(rdb, func(context.Context) (bool, error) { return kind == topology.Cluster, nil }, tasks, nil)
			subscribe := func(channel string) <-chan struct{} {
				s := hub.Subscribe(tag + channel)
				t.Cleanup(s.Close)
				return s.Ready()
			}
			first := hub.Subscribe(tag)
			defer first.Close()
			redistest.Receive(t, first.Ready(), "the first subscription")

			require.NoError(t, d.primary.Pause())
			hub.Doubt(false)
			time.Sleep(length)
			require.NoError(t, d.primary.Resume())
			redistest.Receive(t, subscribe("stall"), "a subscription after the stall")
			require.Empty(t, first.Wake(), "a reconnect in the stall has woken the waiter")

			mend, err := wire.DropConnections(d.primaryPort())
			require.NoError(t, err)
			ready := subscribe("loss")
			time.Sleep(length)
			require.NoError(t, mend())
			redistest.Receive(t, ready, "a subscription during the packet loss")
			require.Empty(t, first.Wake(), "a reconnect during the packet loss has woken the waiter")

			incidents["dropped"](t, d)
			hub.Doubt(false)
			redistest.Receive(t, first.Wake(), "a reconnect without the stall timeout")
		})
	}
}
