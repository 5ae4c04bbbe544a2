package hold

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/base/errs"
)

// A handle passes between processes, and may arrive damaged.
func TestIncompleteHandleIsInvalid(t *testing.T) {
	for _, h := range []Handle{{}, {Kind: MultiKind}, {Kind: MultiKind, HolderID: "f"}} {
		_, err := ParseHandle(h.String())
		require.ErrorIs(t, err, errs.ErrInvalid)
	}
}

func TestWriterHandleLosesItsWriteSuffix(t *testing.T) {
	for _, c := range []struct{ kind, field, want string }{
		{"write", "client:id:write", "client:id"},
		{"write", "id:detached:0", "id:detached:0"},
		{"lock", "client:write", "client:write"},
	} {
		h, err := ParseHandle(Handle{Kind: c.kind, HolderID: c.field}.String())
		require.NoError(t, err)
		require.Equal(t, c.want, h.HolderID)
	}
	_, err := ParseHandle(Handle{Kind: "write", HolderID: ":write"}.String())
	require.ErrorIs(t, err, errs.ErrInvalid)
}
