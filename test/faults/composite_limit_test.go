package faults

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/hold"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/rlock"
)

const maxMembers = 10_000

func manyLocks(c *holdfast.Client, prefix string, n int) []rlock.Locker {
	locks := make([]rlock.Locker, n)
	for i := range locks {
		locks[i] = c.Lock(fmt.Sprint(prefix, ":", i))
	}
	return locks
}

func TestCompositeRejectsTooManyMembers(t *testing.T) {
	t.Parallel()
	c := connect(t)
	locks := manyLocks(c, t.Name(), maxMembers+1)
	for _, l := range []rlock.Locker{c.MultiLock(locks...), rlock.Quorum(locks...)} {
		_, err := l.Lock(t.Context())
		require.ErrorIs(t, err, holdfast.ErrInvalid)
		require.ErrorContains(t, err, "10001 members")
	}

	for i := range locks {
		locks[i] = locks[0]
	}
	h, err := c.MultiLock(locks...).Lock(t.Context())
	require.NoError(t, err, "duplicates don't count")
	require.NoError(t, h.Unlock(t.Context()))
}

// A stored handle may have more members than a multi lock accepts.
func TestMultiLockHandleIsResumedWhateverItsSize(t *testing.T) {
	c := connect(t, holdfast.WithLease(never), holdfast.WithCommandTimeout(time.Minute))
	stored := hold.Handle{Kind: hold.MultiKind, Name: []byte(t.Name())}
	for _, l := range manyLocks(c, t.Name(), maxMembers+1) {
		h, err := l.Lock(t.Context())
		require.NoError(t, err)
		handle, err := h.Detach()
		require.NoError(t, err)
		stored.Members = append(stored.Members, handle)
	}
	h, err := c.Resume(t.Context(), stored.String())
	require.NoError(t, err)
	require.NoError(t, h.Unlock(t.Context()))
	require.Empty(t, remainingKeys(t, redistest.For(t).Client(t), t.Name()))
}
