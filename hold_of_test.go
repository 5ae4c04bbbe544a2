package holdfast_test

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
	"github.com/holdfast-go/holdfast/rlock"
)

func TestHoldOfFindsEachMemberThroughOtherLayers(t *testing.T) {
	t.Parallel()
	c := clienttest.Connect(t, holdfast.WithPrefix("shop:"))
	a, b := c.FencedLock("a"), c.FencedLock("b")
	require.NoError(t, b.RaiseToken(t.Context(), 100))
	var inside context.Context
	require.NoError(t, c.MultiLock(b, rlock.Quorum(c.FencedLock("q")), a).Do(t.Context(), func(ctx context.Context) error {
		return c.ExpirableSemaphore("pool").WithLimit(1).Do(holdfast.WithInnerOwner(ctx), func(ctx context.Context) error {
			inside = ctx
			return nil
		})
	}))
	for name, token := range map[string]int64{"a": 1, "b": 101, "q": 0} { // they have ended, and a quorum has no token
		h, ok := holdfast.HoldOf(inside, name)
		require.True(t, ok, name)
		require.Equal(t, name, h.Name())
		require.Equal(t, token, h.Token(), name)
	}
	for _, name := range []string{"pool", "shop:a", "b,q,a", ""} {
		h, ok := holdfast.HoldOf(inside, name)
		require.False(t, ok, name)
		require.Nil(t, h)
	}
}

func TestHoldOfFindsTheInnermostHold(t *testing.T) {
	t.Parallel()
	lock := clienttest.Connect(t).Lock("a")
	fake, _ := rlock.NewFakeHold(t.Context(), "fake", 7)
	outer, err := lock.Lock(fake.Context())
	require.NoError(t, err)
	inner, err := lock.Lock(outer.Context())
	require.NoError(t, err)
	found, ok := holdfast.HoldOf(inner.Context(), "fake")
	require.True(t, ok)
	require.EqualValues(t, 7, found.Token())
	found, ok = holdfast.HoldOf(inner.Context(), "a")
	require.True(t, ok)
	require.NoError(t, found.Unlock(t.Context()))
	require.Error(t, inner.Context().Err())
	require.NoError(t, outer.Unlock(t.Context()))
}
