package report

import (
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestPermitsThatAreNeverReleasedTakeBoundedMemory(t *testing.T) {
	r := New(Config{})
	for i := range 2 * maxCountedNames {
		key := strconv.Itoa(i)
		r.CountPermits(key, 1)
		require.True(t, r.permits.has(key))
	}
	require.Len(t, r.permits.byKey, maxCountedNames)
}
