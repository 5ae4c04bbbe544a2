package owner

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/base/errs"
)

func TestNewOwnersHaveUniqueIDs(t *testing.T) {
	seen := map[string]bool{}
	for range 10_000 {
		id := New().ID()
		require.False(t, seen[id])
		seen[id] = true
	}
	require.NoError(t, New().Check())
	generated := New()
	require.True(t, generated.Same(Named(generated.ID())))
	require.False(t, generated.Same(New()))
}

func TestInvalidOwnerIDsAreRejected(t *testing.T) {
	require.Equal(t, "17", Named("17").ID())
	require.NoError(t, Named("17").Check())
	for _, id := range []string{"", "a:write", string(make([]byte, maxID+1))} {
		require.ErrorIs(t, Named(id).Check(), errs.ErrInvalid)
	}
}
