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
		require.EqualValues(t, 1, r.permits.byKey[key].held)
	}
	require.Len(t, r.permits.byKey, maxCountedNames)
}
