package holdfast_test

import (
	"context"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/rlock"
)

// WithOwner creates a new owner even if the context already has one.
func TestWithOwnerIsAlwaysFresh(t *testing.T) {
	_, ok := holdfast.OwnerID(t.Context())
	require.False(t, ok)
	seen := map[string]bool{}
	ctx := t.Context()
	for range 1000 {
		ctx = holdfast.WithOwner(ctx)
		id, ok := holdfast.OwnerID(ctx)
		require.True(t, ok)
		require.NotEmpty(t, id)
		require.False(t, seen[id], "%q twice", id)
		seen[id] = true
	}
}

// Derived contexts keep the owner, whose ID appears in Redis after the client ID.
func TestOwnerIDIsStoredInRedis(t *testing.T) {
	t.Parallel()
	c, rdb := clienttest.Connect(t), redistest.For(t).Client(t)
	ctx := holdfast.WithOwnerID(t.Context(), "7")
	derived, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	id, ok := holdfast.OwnerID(derived)
	require.True(t, ok)
	require.Equal(t, "7", id)

	h, err := c.Lock(t.Name()).Lock(derived)
	require.NoError(t, err)
	require.True(t, strings.HasPrefix(h.Owner(), c.ID()+":7:"), h.Owner())
	require.Equal(t, map[string]string{h.Owner(): "1"}, rdb.HGetAll(t.Context(), t.Name()).Val())
	inner, ok := holdfast.OwnerID(h.Context())
	require.True(t, ok)
	require.Equal(t, h.Owner(), c.ID()+":"+inner)

	// Two contexts with one chosen id are one owner.
	again := holdfast.WithOwnerID(t.Context(), "7")
	_, err = c.Lock(t.Name()).TryLock(again)
	require.NoError(t, err)
	require.NoError(t, c.Lock(t.Name()).Unlock(again))
	require.NoError(t, c.Lock(t.Name()).Unlock(again))
	require.False(t, exists(t, rdb, t.Name()))
}

// A caller without an owner gets one, which only Hold.Context carries.
func TestOwnerIsGenerated(t *testing.T) {
	t.Parallel()
	c := clienttest.Connect(t)
	l := c.Lock(t.Name())
	h, err := l.Lock(t.Context())
	require.NoError(t, err)
	id, ok := holdfast.OwnerID(h.Context())
	require.True(t, ok)
	require.Equal(t, c.ID()+":"+id, h.Owner())
	err = l.Unlock(t.Context())
	require.ErrorIs(t, err, holdfast.ErrNoOwner)
	require.ErrorContains(t, err, "use its Unlock or its Context(); or give all calls one holdfast.WithOwner context, which is for one request or goroutine", "the text says how to fix it")
	require.ErrorContains(t, err, "WithOwner")
	require.NoError(t, l.Unlock(h.Context()))
}

// A hold keeps the owner that acquired it.
func TestHoldKeepsItsOwner(t *testing.T) {
	t.Parallel()
	c := clienttest.Connect(t)
	l := c.Lock(t.Name())
	h, err := l.Lock(holdfast.WithOwnerID(t.Context(), "a"))
	require.NoError(t, err)
	other := holdfast.WithOwnerID(h.Context(), "b")
	_, err = l.TryLock(other)
	require.ErrorIs(t, err, holdfast.ErrNotAcquired)
	require.ErrorIs(t, l.Unlock(other), holdfast.ErrNotHeld)
	require.NoError(t, h.Unlock(other), "a Hold needs no owner to be released")
}

// Owner IDs that would be ambiguous in Redis are rejected.
func TestOwnerIDIsChecked(t *testing.T) {
	t.Parallel()
	c, rdb := clienttest.Connect(t), redistest.For(t).Client(t)
	l := c.Lock(t.Name())
	for _, id := range []string{"", "x:write", ":write", strings.Repeat("x", 1025)} {
		ctx := holdfast.WithOwnerID(t.Context(), id)
		_, err := l.Lock(ctx)
		require.ErrorIs(t, err, holdfast.ErrInvalid, "%.20q", id)
		_, err = l.TryLock(ctx)
		require.ErrorIs(t, err, holdfast.ErrInvalid)
		require.ErrorIs(t, l.Unlock(ctx), holdfast.ErrInvalid)
		_, err = l.IsHeld(ctx)
		require.ErrorIs(t, err, holdfast.ErrInvalid)
		_, err = l.HoldCount(ctx)
		require.ErrorIs(t, err, holdfast.ErrInvalid)
	}
	require.False(t, exists(t, rdb, t.Name()))
	for _, id := range []string{"1", "x:writer", "write", "a:b", " ", "\x00\xff", "\n", strings.Repeat("x", 1024)} {
		h, err := l.TryLock(holdfast.WithOwnerID(t.Context(), id))
		require.NoError(t, err, "%.20q", id)
		require.NoError(t, h.Unlock(t.Context()))
	}
}

// A generated ID identifies the same owner when it is passed to WithOwnerID, for example through a message.
func TestGeneratedIDNamesSameOwner(t *testing.T) {
	t.Parallel()
	c := clienttest.Connect(t)
	l := c.Lock(t.Name())
	first := holdfast.WithOwner(t.Context())
	id, _ := holdfast.OwnerID(first)
	_, err := l.TryLock(first)
	require.NoError(t, err)
	second := holdfast.WithOwnerID(context.Background(), id)
	_, err = l.TryLock(second)
	require.NoError(t, err)
	n, err := l.HoldCount(first)
	require.NoError(t, err)
	require.Equal(t, 2, n)
	require.NoError(t, l.Unlock(second))
	require.NoError(t, l.Unlock(second))
	require.ErrorIs(t, l.Unlock(first), holdfast.ErrNotHeld)
}

func TestHoldOfFindsEachMemberThroughOtherLayers(t *testing.T) {
	t.Parallel()
	c := clienttest.Connect(t, holdfast.WithPrefix("shop:"))
	a, b := c.FencedLock("a"), c.FencedLock("b")
	const future = 4e15 // a later time than the server's
	require.NoError(t, a.RaiseToken(t.Context(), future))
	require.NoError(t, b.RaiseToken(t.Context(), future+100))
	var inside context.Context
	require.NoError(t, c.MultiLock(b, rlock.Quorum(c.FencedLock("q")), a).Do(t.Context(), func(ctx context.Context) error {
		return c.ExpirableSemaphore("pool").WithLimit(1).Do(holdfast.WithInnerOwner(ctx), func(ctx context.Context) error {
			inside = ctx
			return nil
		})
	}))
	for name, token := range map[string]int64{"a": future + 1, "b": future + 101, "q": 0} { // they have ended, and a quorum has no token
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
