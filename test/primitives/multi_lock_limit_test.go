package primitives

import (
	"context"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/engine/core"
	"github.com/holdfast-go/holdfast/internal/engine/hold"
	"github.com/holdfast-go/holdfast/internal/engine/notify"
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

// A stored handle may have more members than a multi lock accepts. One hold stands in for all of them, which saves
// tens of thousands of commands.
func TestMultiLockHandleIsResumedWhateverItsSize(t *testing.T) {
	t.Parallel()
	member, err := connect(t).Lock(t.Name()).Lock(t.Context())
	require.NoError(t, err)
	stored := hold.Handle{Kind: hold.MultiKind, Name: []byte(t.Name()), Members: make([]string, maxMembers+1)}
	resumed := 0
	resume := func(context.Context, string, ...rlock.Option) (*rlock.Hold, error) {
		resumed++
		return member, nil
	}
	h, err := rlock.Factory{Services: &core.Services{Notify: &notify.Notifier{}, CommandTimeout: redistest.Hang}}.ResumeMulti(t.Context(), stored.String(), resume)
	require.NoError(t, err)
	require.Equal(t, maxMembers+1, resumed)
	require.NoError(t, h.Context().Err())
}
