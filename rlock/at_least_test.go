package rlock_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/rlock"
)

// A lock that is released early stays reserved, and Unlock doesn't wait for that to end.
func TestAtLeastKeepsTheLockReserved(t *testing.T) {
	t.Parallel()
	const minHold = redistest.Never / 2
	c, other := clienttest.Connect(t), clienttest.Connect(t)
	all, theirs := kinds(c), kinds(other)
	all["Read"], theirs["Read"] = func(n string) holdfast.Locker { return c.RWLock(n).Read() }, theirs["Write"]
	for kind, lock := range all {
		h, err := lock(kind).Lock(t.Context(), rlock.AtLeast(minHold))
		require.NoError(t, err)
		require.NoError(t, h.Unlock(t.Context()))
		_, err = theirs[kind](kind).TryLock(t.Context())
		var busy *holdfast.NotAcquiredError
		require.ErrorAs(t, err, &busy, kind)
		require.InDelta(t, minHold, busy.Remaining, float64(redistest.Hang), kind)
	}
}

// A failed acquisition reserves nothing, because no work was done under it.
func TestAtLeastNeedsAGrant(t *testing.T) {
	t.Parallel()
	c, other := clienttest.Connect(t), clienttest.Connect(t)
	h := held(t, other.Lock(t.Name()+" 2"))
	both := c.MultiLock(c.Lock(t.Name()+" 1"), c.Lock(t.Name()+" 2"))
	_, err := both.TryLock(t.Context(), rlock.AtLeast(time.Hour))
	require.ErrorIs(t, err, holdfast.ErrNotAcquired)
	require.NoError(t, h.Unlock(t.Context()))
	for _, n := range []string{" 1", " 2"} {
		h, err := other.Lock(t.Name() + n).TryLock(t.Context())
		require.NoError(t, err)
		require.NoError(t, h.Unlock(t.Context()))
	}
}

func TestAtLeastRejectsInvalidUse(t *testing.T) {
	t.Parallel()
	c := clienttest.Connect(t)
	for _, d := range []time.Duration{-1, 30} {
		_, err := c.Lock(t.Name()).TryLock(t.Context(), rlock.AtLeast(d))
		require.ErrorIs(t, err, holdfast.ErrInvalid)
	}
	require.ErrorContains(t, c.Latch(t.Name()).TryAwait(t.Context(), rlock.AtLeast(time.Second)), "omit the AtLeast option")
}
