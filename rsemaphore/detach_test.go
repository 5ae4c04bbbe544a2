package rsemaphore_test

import (
	"context"
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/rsemaphore"
)

// A handle transfers a permit to another process, once.
func TestHandleTransfersPermitOnce(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	p1 := clienttest.Connect(t)
	p2, p3 := clienttest.Connect(t), clienttest.Connect(t)
	e := p1.ExpirableSemaphore(t.Name())
	set(t, e, 1)
	p, err := e.Acquire(ctx)
	require.NoError(t, err)
	handle, err := p.Detach()
	require.NoError(t, err)
	require.ErrorIs(t, context.Cause(p.Context()), holdfast.ErrReleased)
	require.ErrorIs(t, p.Release(ctx), holdfast.ErrNotHeld)
	require.EqualValues(t, 1, acquired(t, e))
	require.NoError(t, p1.Shutdown(ctx), "it isn't this client's any more")

	_, err = p2.Resume(ctx, handle)
	require.ErrorIs(t, err, holdfast.ErrInvalid)
	_, err = p2.ExpirableSemaphore("other").Resume(ctx, handle)
	require.ErrorIs(t, err, holdfast.ErrInvalid)
	got, err := p2.ExpirableSemaphore(t.Name()).Resume(ctx, handle)
	require.NoError(t, err)
	_, err = p3.ExpirableSemaphore(t.Name()).Resume(ctx, handle)
	require.ErrorIs(t, err, holdfast.ErrNotHeld)
	require.ErrorIs(t, err, holdfast.ErrLost)
	require.ErrorIs(t, p3.ExpirableSemaphore(t.Name()).Release(ctx, p.ID()), holdfast.ErrNotHeld, "the old id is no good")
	require.EqualValues(t, 1, acquired(t, p3.ExpirableSemaphore(t.Name())))

	// Resume by ID, while another client still renews the permit.
	taken, err := p3.ExpirableSemaphore(t.Name()).Resume(ctx, got.ID(), rsemaphore.Lease(redistest.Never))
	require.NoError(t, err)
	require.ErrorIs(t, got.Release(ctx), holdfast.ErrLost)
	require.NoError(t, taken.Release(ctx))
	require.EqualValues(t, 1, available(t, p3.ExpirableSemaphore(t.Name())))
}

// A canceled Resume leaves the handle valid. One whose reply is lost succeeds.
func TestResumeSurvivesCancelAndLostReply(t *testing.T) {
	t.Parallel()
	c, proxy := connectViaProxy(t)
	e := c.ExpirableSemaphore(t.Name())
	set(t, e, 1)
	for range 2 { // with the script loaded and without
		p, err := e.Acquire(t.Context())
		require.NoError(t, err)
		handle, err := p.Detach()
		require.NoError(t, err)
		loseReply(proxy)
		p, err = e.Resume(t.Context(), handle)
		require.NoError(t, err)
		require.NoError(t, p.Release(t.Context()))
	}
	p, err := e.Acquire(t.Context())
	require.NoError(t, err)
	handle, err := p.Detach()
	require.NoError(t, err)
	release := make(chan struct{})
	f := proxy.Add(faultproxy.Rule{Match: faultproxy.Cmd("evalsha"), Do: faultproxy.HoldReply(release)})
	ctx, cancel := context.WithCancel(t.Context())
	back := make(chan error, 1)
	go func() { _, err := e.Resume(ctx, handle); back <- err }()
	look := clienttest.Connect(t).ExpirableSemaphore(t.Name())
	redistest.Eventually(t, func() bool {
		_, err := look.LeaseOf(t.Context(), p.ID())
		return errors.Is(err, holdfast.ErrNotHeld)
	}, "it is passed on")
	cancel()
	require.ErrorIs(t, redistest.Receive(t, back, "it gives up"), context.Canceled)
	f.Remove()
	close(release)
	redistest.Eventually(t, func() bool {
		_, err := look.LeaseOf(t.Context(), p.ID())
		return err == nil
	}, "the handle is good again")
	p, err = e.Resume(t.Context(), handle)
	require.NoError(t, err)
	require.NoError(t, p.Release(t.Context()))
}
