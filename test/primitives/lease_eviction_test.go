package primitives

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/testkit/locktest"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// An evicted key is a loss, and frees the lock for others.
func TestEvictedHoldIsReported(t *testing.T) {
	t.Parallel()
	srv := redistest.Start(t, "--maxmemory-policy", "volatile-lru")
	rdb := srv.Client(t)
	h, err := newClient(t, srv.Client(t)).Lock("n").Lock(t.Context())
	require.NoError(t, err)
	require.NoError(t, rdb.ConfigSet(t.Context(), "maxmemory", "1").Err())
	eventually(t, "the key is evicted", func() bool { return !exists(t, rdb, "n") })
	require.NoError(t, rdb.ConfigSet(t.Context(), "maxmemory", "0").Err())
	theirs, err := newClient(t, srv.Client(t)).Lock("n").TryLock(t.Context())
	require.NoError(t, err)
	requireLost(t, h.Extend(t.Context(), redistest.Never))
	locktest.RequireLost(t, h)
	require.NoError(t, theirs.Unlock(t.Context()))
}
