//go:build verify

package replicas

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/base/keys"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/schedule"
)

// With six primaries and a node timeout of 10 s, the pause often exceeds the command timeout.
func TestJobRunsOnceInThePauseOfALargeCluster(t *testing.T) {
	t.Parallel()
	const jobs, processes = 24, 3
	cluster := redistest.StartCluster(t, 6, "--cluster-node-timeout", "10000")
	replica := cluster.StartReplica(t, cluster.Owner(t, keys.Slot(tag)))
	var clients [jobs * processes]*holdfast.Client
	for i := range clients {
		c, err := holdfast.Open("redis+cluster://"+cluster.Addrs()[0], holdfast.WithLogger(slog.New(slog.DiscardHandler)))
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, c.Close()) })
		require.NoError(t, c.Lock(tag+"before").Do(t.Context(), func(context.Context) error { return nil }))
		clients[i] = c
	}
	replica.Kill()
	var runs [jobs]atomic.Int32
	var calls sync.WaitGroup
	for i, c := range clients {
		job := i / processes
		calls.Go(func() {
			pause(time.Duration(job) * 300 * time.Millisecond) // each client has its own pause, which depends on the gossip
			assert.NoError(t, schedule.Once(c, fmt.Sprint(tag, job), func(context.Context) error {
				runs[job].Add(1)
				return nil
			})(t.Context()))
		})
	}
	calls.Wait()
	for job := range runs {
		assert.EqualValues(t, 1, runs[job].Load(), "runs of job %d", job)
	}
}
