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
	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// go-redis asks its addresses for the slot map in random order, so the test needs many clients.
func TestNewClientWaitsOnlyOnceForAHungNode(t *testing.T) {
	const clients = 90
	d := deploy(t, topology.Cluster, withoutTLS, redistest.Hang)
	hung := d.Nodes()[slices.IndexFunc(d.Nodes(), func(n *topology.Node) bool { return n != d.primary })]
	require.NoError(t, hung.Pause())
	defer func() { assert.NoError(t, hung.Resume()) }()

	slowest := func(connect func() func(name string) error) time.Duration {
		times := make([]time.Duration, clients)
		var all sync.WaitGroup
		for i := range times {
			firstCall := connect()
			all.Go(func() {
				start := time.Now()
				assert.NoError(t, firstCall(fmt.Sprint(tag, i)))
				times[i] = time.Since(start)
			})
		}
		all.Wait()
		return slices.Max(times)
	}
	plain := slowest(func() func(string) error {
		rdb := d.goRedis(t, shortReads)
		return func(name string) error { return rdb.Exists(t.Context(), name).Err() }
	})
	require.Greater(t, plain, time.Second, "a client has met the hung node")
	for what, call := range map[string]func(holdfast.Locker) error{
		"Do": func(l holdfast.Locker) error {
			return clienttest.DoConfirmed(t.Context(), l, func(context.Context) error { return nil })
		},
		"IsLocked": func(l holdfast.Locker) error {
			_, err := l.IsLocked(t.Context())
			return err
		},
	} {
		took := slowest(func() func(string) error {
			c := d.holdfast(t, opened)
			return func(name string) error { return call(c.Lock(name)) }
		})
		t.Logf("the slowest first %s took %v, and a command of go-redis %v", what, took, plain)
		assert.Less(t, took, plain+time.Second, what)
	}
}
