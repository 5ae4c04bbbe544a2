//go:build verify

package replicas

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// On Redis 8.6 and 8.8 with I/O threads, a WAIT can sleep until the server's next tick.
func TestIOThreadsDoNotDelayARareGrant(t *testing.T) {
	median := func(threads string) time.Duration {
		srv := redistest.Start(t, "--io-threads", threads)
		srv.StartReplica(t)
		c := clienttest.Open(t, srv.URL())
		var times []time.Duration
		for range 41 {
			began := time.Now()
			require.NoError(t, c.Lock("n").Do(t.Context(), func(context.Context) error {
				times = append(times, time.Since(began))
				return nil
			}))
			pause(37 * time.Millisecond)
		}
		slices.Sort(times)
		return times[len(times)/2]
	}
	subject, control := median("2"), median("1")
	t.Logf("a grant takes %v, and %v without I/O threads", subject, control)
	require.Less(t, subject, control+10*time.Millisecond)
}
