//go:build unix && !race

package bench

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// Each call has a new name and a new deadline, whose allocations count too. A stall of the machine adds retries, and a timer
// of the client adds its own work, so the least of many short rounds counts. The race detector would keep pools from reusing.
func TestCallsStayWithinTheirAllocations(t *testing.T) {
	const rounds, runs = 50, 10
	for _, c := range calls {
		t.Run(c.name, func(t *testing.T) {
			client := open(t, server.URL(), holdfast.WithCommandTimeout(redistest.Hang))
			least := testing.AllocsPerRun(runs, func() { require.NoError(t, c.once(client, newName())) })
			for range rounds {
				least = min(least, testing.AllocsPerRun(runs, func() { require.NoError(t, c.once(client, newName())) }))
			}
			t.Log(least, "allocations")
			require.LessOrEqual(t, least, c.allocations)
		})
	}
}
