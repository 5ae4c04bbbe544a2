package faults

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
)

// If the owner has re-entered a member, nothing is detached and it keeps the whole hold.
func TestDetachOfAMultiLockWithAHoldInside(t *testing.T) {
	t.Parallel()
	c := connect(t)
	ls := members(t, c, multiWays["plain"], 3)
	h, err := c.MultiLock(ls[0], c.MultiLock(ls[1:]...)).Lock(t.Context())
	require.NoError(t, err)
	one, err := ls[2].Lock(h.Context())
	require.NoError(t, err)
	_, err = h.Detach()
	require.ErrorIs(t, err, holdfast.ErrInvalid)
	require.NoError(t, h.Context().Err())
	require.NoError(t, one.Unlock(t.Context()))
	require.NoError(t, h.Unlock(t.Context()))
}
