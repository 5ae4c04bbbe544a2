//go:build verify

package liveness

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// TestDecayInALongOverload prints the rows of the table in docs/benchmarks.md#load-shedding; see make bench PART=decay. It is no
// benchmark, because fake time needs a test.
func TestDecayInALongOverload(t *testing.T) {
	const seeds, window = 3, 10 * time.Second
	ends := []time.Duration{20 * time.Second, time.Minute, 90 * time.Second, 2 * time.Minute}
	for _, clients := range []int{20, 50} {
		t.Run(fmt.Sprint(clients), func(t *testing.T) {
			t.Parallel()
			s := overloadedFleet(t, clients, slices.Max(ends))
			shares := make([][]float64, len(ends))
			for s.seed = 1; s.seed <= seeds; s.seed++ {
				h := runStream(t, s)
				require.NoError(t, h.lost, "a renewed hold outlasts the overload")
				for i, end := range ends {
					shares[i] = append(shares[i], 100*h.servedShare(leadIn+end-window, leadIn+end))
				}
			}
			row := fmt.Sprintf("| %d |", clients)
			for _, ofSeeds := range shares {
				row += fmt.Sprintf(" %.0f to %.0f %% |", slices.Min(ofSeeds), slices.Max(ofSeeds))
			}
			fmt.Println(row)
		})
	}
}
