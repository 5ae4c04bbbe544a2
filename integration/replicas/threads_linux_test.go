//go:build verify

package replicas

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// On Redis 8.6 and 8.8 with I/O threads, a WAIT can sleep until the server's next tick.
func TestIOThreadsDoNotDelayARareGrant(t *testing.T) {
	var clients []*holdfast.Client
	for _, threads := range []string{"2", "1"} {
		srv := redistest.Start(t, "--io-threads", threads)
		srv.StartReplica(t)
		clients = append(clients, clienttest.Open(t, srv.URL()))
	}
	// The clients take turns, so both meet the same load of the machine. The first half of the calls covers the time in which a
	// client may lack its second connection.
	const calls = 41
	times := make([][]time.Duration, len(clients))
	for range 2 * calls {
		for i, c := range clients {
			began := time.Now()
			require.NoError(t, c.Lock("n").Do(t.Context(), func(context.Context) error {
				times[i] = append(times[i], time.Since(began))
				return nil
			}))
			pause(19 * time.Millisecond)
		}
	}
	median := func(all []time.Duration) time.Duration { return slices.Sorted(slices.Values(all[calls:]))[calls/2] }
	subject, control := median(times[0]), median(times[1])
	t.Logf("a grant takes %v, and %v without I/O threads", subject, control)
	require.Less(t, subject, control+10*time.Millisecond)
}
