//go:build unix && !race

package bench

import (
	"math"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// Each call has a new name and a new deadline, whose allocations count too. A stall of the machine adds retries, and for a second
// also questions about a restart, so the least of the rounds counts. The race detector would keep pools from reusing.
func TestCallsStayWithinTheirAllocations(t *testing.T) {
	const runs = 10
	for _, c := range calls {
		t.Run(c.name, func(t *testing.T) {
			client, least := open(t, server.URL(), holdfast.WithCommandTimeout(redistest.Hang)), math.Inf(1)
			defer func() { t.Log(least, "allocations") }()
			redistest.Eventually(t, func() bool {
				least = min(least, testing.AllocsPerRun(runs, func() { require.NoError(t, c.once(client, newName())) }))
				return least <= c.allocations
			}, "a round has at most %v allocations for each call", c.allocations)
		})
	}
}
