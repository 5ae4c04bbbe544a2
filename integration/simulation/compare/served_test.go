package compare

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// Without channels, each release leaves a name idle until the next client polls. This needs no second version, so it still
// holds after a release that polls too slowly.
func TestMostlyFreeNameWithoutChannelsServesItsCalls(t *testing.T) {
	for _, l := range mostlyFree {
		least := 97.0
		if l.clients == 30 { // the write lock and the fair lock, which pass few holds in a turn, are at their capacity
			least = 85
		}
		t.Run(l.String(), func(t *testing.T) {
			t.Parallel()
			for of, got := range play(t, l, versionAfter, 1) {
				t.Logf("%s: %.1f %% served, median wait %v", of, got.served, got.wait)
				require.GreaterOrEqual(t, got.served, least, of)
			}
		})
	}
}

func TestNameIsServedBesideClientsWithoutChannels(t *testing.T) {
	for _, l := range besideSilentRivals {
		t.Run(l.String(), func(t *testing.T) {
			t.Parallel()
			for of, got := range play(t, l, versionAfter, 1) {
				t.Logf("%s: %.1f %% served, median wait %v", of, got.served, got.wait)
				require.GreaterOrEqual(t, got.served, 97.0, of)
			}
		})
	}
}
