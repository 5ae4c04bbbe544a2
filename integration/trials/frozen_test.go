package trials

import (
	"context"
	"fmt"
	"testing"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// A read from the frozen node never times out, so a call fails if it waits for that node even once. go-redis picks
// nodes at random, so the test uses many clients.
func TestNewClientIsServedWhileAnotherNodeIsFrozen(t *testing.T) {
	t.Parallel()
	const clients = 36
	cluster := redistest.StartCluster(t, 3, "--cluster-require-full-coverage", "no")
	frozen := cluster.Nodes()[0]
	var names []string
	for i := 0; len(names) < clients; i++ {
		if name := fmt.Sprint("healthy-", i); cluster.Owner(t, keys.Slot(name)) != frozen {
			names = append(names, name)
		}
	}
	frozen.Pause()
	defer frozen.Resume() // before the clients are closed

	nothing := func(context.Context) error { return nil }
	firstCalls := []func(c *holdfast.Client, name string) error{
		func(c *holdfast.Client, name string) error { return c.Lock(name).Do(t.Context(), nothing) },
		func(c *holdfast.Client, name string) error { return c.Semaphore(name).Release(t.Context(), 1) },
		func(c *holdfast.Client, name string) error {
			_, err := c.Lock(name).IsLocked(t.Context())
			return err
		},
	}
	results := make(chan error, clients)
	for i, name := range names {
		c := newParty(t, redis.NewClusterClient(&redis.ClusterOptions{Addrs: cluster.Addrs(), ReadTimeout: redistest.Never}), patient)
		go func() { results <- firstCalls[i%len(firstCalls)](c.Client, name) }()
	}
	for range clients {
		require.NoError(t, redistest.Receive(t, results, "the first call of a client"))
	}
}
