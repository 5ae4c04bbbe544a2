package errs

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// The script replies 0 for a lock that is free but offered to another client.
func TestBusyErrorNamesNoTimeOfZero(t *testing.T) {
	for _, err := range []NotAcquiredError{{}, {Holder: "api/1:go:1"}, {Holder: "done.api/1:go:1"}, {Wanted: 1}} {
		require.NotContains(t, err.Error(), "0s")
		require.NotContains(t, err.Error(), "no expiry")
	}
}
