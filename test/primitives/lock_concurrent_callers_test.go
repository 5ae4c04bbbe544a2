package primitives

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/rlock"
)

// Resume with a Wait option never queues behind its own hold.
func TestResumeWithWaitDoesNotQueue(t *testing.T) {
	t.Parallel()
	c := connect(t)
	for what, l := range map[string]rlock.Locker{
		"plain": c.Lock(t.Name() + "p"), "fair": c.FairLock(t.Name() + "f"),
		"read": c.RWLock(t.Name() + "r").Read(), "write": c.RWLock(t.Name() + "w").Write(),
		"multi": c.MultiLock(c.FairLock(t.Name()+"m1"), c.FairLock(t.Name()+"m2")),
	} {
		t.Run(what, func(t *testing.T) {
			h, err := l.Lock(t.Context())
			require.NoError(t, err)
			handle, err := h.Detach()
			require.NoError(t, err)
			h, err = c.Resume(t.Context(), handle, holdfast.Wait(redistest.Hang))
			require.NoError(t, err)
			require.NoError(t, h.Unlock(t.Context()))
			locked, err := l.IsLocked(t.Context())
			require.NoError(t, err)
			require.False(t, locked, "the detached hold is left behind")
		})
	}
}

// A multi lock that is busy or can't be resumed leaves no minimum hold time behind, even as a member of another
// multi lock.
func TestRolledBackMembersLeaveNoMinimumTime(t *testing.T) {
	t.Parallel()
	c, other := connect(t), connect(t)
	a, b, z := c.Lock(t.Name()+"a"), c.Lock(t.Name()+"b"), c.Lock(t.Name()+"z")
	_, err := other.Lock(z.Name()).Lock(t.Context())
	require.NoError(t, err)
	_, err = c.MultiLock(c.MultiLock(a, b), z).TryLock(t.Context(), rlock.AtLeast(redistest.Never))
	require.ErrorIs(t, err, holdfast.ErrNotAcquired)

	h, err := c.MultiLock(a, b).Lock(t.Context())
	require.NoError(t, err)
	handle, err := h.Detach()
	require.NoError(t, err)
	_, err = b.ForceUnlock(t.Context())
	require.NoError(t, err)
	_, err = c.Resume(t.Context(), handle, rlock.AtLeast(redistest.Never))
	require.ErrorIs(t, err, holdfast.ErrLost)
	for _, l := range []rlock.Locker{a, b} {
		ttl, err := l.TTL(t.Context())
		require.NoError(t, err)
		require.Zero(t, ttl, l.Name())
	}
}

// Two read holds nested in a write hold would deadlock if both waited for the write lock.
func TestTwoReadersInsideAWriterWantToWrite(t *testing.T) {
	t.Parallel()
	rw := connect(t).RWLock(t.Name())
	w, err := rw.Write().Lock(t.Context())
	require.NoError(t, err)
	r1, err := rw.Read().Lock(w.Context())
	require.NoError(t, err)
	r2, err := rw.Read().Lock(w.Context())
	require.NoError(t, err)
	one := async(func() (*holdfast.Hold, error) { return rw.Write().Lock(r1.Context()) })
	two := async(func() (*holdfast.Hold, error) { return rw.Write().Lock(r2.Context()) })
	refused, reads, other, stays := acquisition{}, r1, two, r2
	select { // whichever comes second
	case refused = <-one:
	case refused = <-two:
		reads, other, stays = r2, one, r1
	}
	require.ErrorIs(t, refused.err, holdfast.ErrUpgrade)
	require.NoError(t, reads.Unlock(t.Context()))
	got := redistest.Receive(t, other, "the other reader gets the write lock")
	require.NoError(t, got.err, "nobody else reads")
	require.NoError(t, got.hold.Unlock(t.Context()))
	require.NoError(t, stays.Unlock(t.Context()))
	require.NoError(t, w.Unlock(t.Context()))
}
