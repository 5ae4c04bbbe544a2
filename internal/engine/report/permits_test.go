package report

import (
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestPermitsThatAreNeverReleasedTakeBoundedMemory(t *testing.T) {
	var p HeldPermits
	for i := range 2 * maxCountedNames {
		key := strconv.Itoa(i)
		p.Count(key, 1)
		require.EqualValues(t, 1, p.byKey[key].held)
	}
	require.Len(t, p.byKey, maxCountedNames)
}
