package primitives

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/rlock"
)

// A multi lock that turns out busy has already acquired some members. Their minimum hold time is discarded, but not
// that of other holds.
func TestBusyMultiLockLeavesNoMinimumTime(t *testing.T) {
	t.Parallel()
	p, c := connectVia(t, redistest.For(t), nil)
	other := connect(t)
	a, b := c.Lock(t.Name()+"-a"), c.Lock(t.Name()+"-b")
	_, err := other.Lock(b.Name()).Lock(t.Context())
	require.NoError(t, err)

	outer, err := a.Lock(t.Context())
	require.NoError(t, err)
	_, err = c.MultiLock(a, b).TryLock(outer.Context(), rlock.AtLeast(time.Hour))
	require.ErrorIs(t, err, holdfast.ErrNotAcquired)
	require.NoError(t, outer.Unlock(t.Context()))
	theirs, err := other.Lock(a.Name()).TryLock(t.Context())
	require.NoError(t, err)
	require.NoError(t, theirs.Unlock(t.Context()))

	// The outer hold has a minimum hold time, and is released during the multi lock's attempt.
	outer, err = a.Lock(t.Context(), rlock.AtLeast(time.Hour))
	require.NoError(t, err)
	deliver, take := make(chan struct{}), sending(t, "acquire.lua")
	asks := p.Add(faultproxy.Rule{Match: func(cmd []string) bool { return take(cmd) && cmd[3] == b.Name() }, Do: faultproxy.HoldReply(deliver)})
	refused := async(func() (*holdfast.Hold, error) {
		return c.MultiLock(a, b).TryLock(outer.Context(), rlock.AtLeast(time.Second))
	})
	redistest.Receive(t, asks.Done(), "the script runs")
	require.NoError(t, outer.Unlock(t.Context()))
	close(deliver)
	require.Error(t, redistest.Receive(t, refused, "the multi lock returns").err)
	_, err = other.Lock(a.Name()).TryLock(t.Context())
	require.ErrorIs(t, err, holdfast.ErrNotAcquired)
}

// While its client has other readers, a canceled Resume can't restore the handle.
func TestMinimumTimeOfAnAbandonedResume(t *testing.T) {
	t.Parallel()
	p, c := connectVia(t, redistest.For(t), nil)
	other := connect(t)
	mine, err := c.RWLock(t.Name()).Read().Lock(t.Context())
	require.NoError(t, err)
	h, err := other.RWLock(t.Name()).Read().Lock(t.Context(), rlock.AtLeast(time.Hour))
	require.NoError(t, err)
	handle, err := h.Detach()
	require.NoError(t, err)
	deliver := make(chan struct{})
	asks := p.Add(faultproxy.Rule{Match: sending(t, "transfer.lua"), Times: 1, Do: faultproxy.HoldReply(deliver)})
	ctx, cancel := context.WithCancel(t.Context())
	resumed := async(func() (*holdfast.Hold, error) { return c.Resume(ctx, handle) })
	redistest.Receive(t, asks.Done(), "the script runs")
	cancel()
	require.ErrorIs(t, redistest.Receive(t, resumed, "Resume returns").err, context.Canceled)
	close(deliver)
	_, err = c.Resume(t.Context(), handle) // queued behind that reply
	require.ErrorIs(t, err, holdfast.ErrNotHeld)
	require.NoError(t, mine.Unlock(t.Context()))
	_, err = other.RWLock(t.Name()).Write().TryLock(t.Context())
	require.ErrorIs(t, err, holdfast.ErrNotAcquired)
}

// A deferred minimum hold time protects the name like any other, even if the process dies.
func TestDeferredMinimumTimeReachesRedis(t *testing.T) {
	t.Parallel()
	c, other, rdb := connect(t), connect(t), redistest.For(t).Client(t)
	h, err := c.Lock(t.Name()).Lock(t.Context())
	require.NoError(t, err)
	require.ErrorIs(t, h.AtLeast(0), holdfast.ErrInvalid)
	require.NoError(t, h.AtLeast(3*redistest.Never)) // above the lease
	eventually(t, "Redis has the minimum hold time", func() bool { return rdb.PTTL(t.Context(), t.Name()).Val() > 2*redistest.Never })
	require.NoError(t, h.Unlock(t.Context()))
	require.ErrorIs(t, h.AtLeast(time.Hour), holdfast.ErrNotHeld)
	_, err = other.Lock(t.Name()).TryLock(t.Context())
	require.ErrorIs(t, err, holdfast.ErrNotAcquired)
}
