package rsemaphore_test

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/rsemaphore"
)

// A handle transfers a permit to another process, once.
func TestHandleTransfersPermitOnce(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	ctx := t.Context()
	p1 := connect(t, holdfast.WithLease(shortLease))
	p2, p3 := connect(t, holdfast.WithLease(shortLease)), connect(t)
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
	was := got.ExpiresAt()
	redistest.Eventually(t, func() bool { return got.ExpiresAt().Sub(was) > shortLease }, "it is renewed there")
	require.EqualValues(t, 1, acquired(t, p3.ExpirableSemaphore(t.Name())))

	// Resume by ID, while another client still renews the permit.
	taken, err := p3.ExpirableSemaphore(t.Name()).Resume(ctx, got.ID(), rsemaphore.Lease(time.Minute))
	require.NoError(t, err)
	select {
	case <-got.Context().Done():
		require.ErrorIs(t, context.Cause(got.Context()), holdfast.ErrLost)
	case <-time.After(prompt):
		t.Fatal("the former holder is not notified")
	}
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
		f := proxy.Add(faultproxy.Rule{Match: faultproxy.Cmd("evalsha", "eval"), Times: 1, Do: faultproxy.DropReply})
		p, err = e.Resume(t.Context(), handle)
		require.NoError(t, err)
		require.Equal(t, 1, f.Hits())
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
	look := connect(t).ExpirableSemaphore(t.Name())
	eventually(t, "it is passed on", func() bool {
		_, err := look.LeaseOf(t.Context(), p.ID())
		return errors.Is(err, holdfast.ErrNotHeld)
	})
	cancel()
	require.ErrorIs(t, <-back, context.Canceled)
	f.Remove()
	close(release)
	eventually(t, "the handle is good again", func() bool {
		_, err := look.LeaseOf(t.Context(), p.ID())
		return err == nil
	})
	p, err = e.Resume(t.Context(), handle)
	require.NoError(t, err)
	require.NoError(t, p.Release(t.Context()))
}

// A canceled Resume restores the handle in the background. Until then, other calls with the handle
// or the permit's ID block.
func TestCanceledResumeCanBeRetried(t *testing.T) {
	t.Parallel()
	proxy := faultproxy.New(t, redistest.For(t).Addr())
	rdb := redis.NewClient(&redis.Options{Addr: proxy.Addr(), ReadTimeout: time.Minute})
	t.Cleanup(func() { require.NoError(t, rdb.Close()) })
	c := newClient(t, rdb, holdfast.WithCommandTimeout(time.Minute))
	t.Cleanup(proxy.Cut) // before the client's Close, which would wait for a read to time out
	e := c.ExpirableSemaphore(t.Name())
	set(t, e, 1)
	p, err := e.Acquire(t.Context())
	require.NoError(t, err)
	p, err = e.Resume(t.Context(), p.ID()) // from now on the server knows the script
	require.NoError(t, err)
	id := p.ID()
	handle, err := p.Detach()
	require.NoError(t, err)

	arrives := make(chan struct{})
	held := proxy.Add(faultproxy.Rule{Match: faultproxy.Cmd("evalsha"), Times: 1, Do: faultproxy.HoldReply(arrives)})
	ctx, cancel := context.WithCancel(t.Context())
	back := make(chan error, 1)
	go func() { _, err := e.Resume(ctx, handle); back <- err }()
	<-held.Done()
	cancel()
	require.ErrorIs(t, <-back, context.Canceled)

	for _, text := range []string{handle, id} {
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()
		_, err = e.Resume(ctx, text)
		require.ErrorIs(t, err, context.DeadlineExceeded, "nobody has it for good")
	}
	go func() {
		var err error
		p, err = e.Resume(t.Context(), handle)
		back <- err
	}()
	close(arrives)
	require.NoError(t, <-back)
	_, err = e.Resume(t.Context(), handle)
	require.ErrorIs(t, err, holdfast.ErrLost, "it works once")
	require.NoError(t, p.Release(t.Context()))
	down := make(chan error, 1)
	go func() { down <- c.Shutdown(t.Context()) }()
	select {
	case err := <-down:
		require.NoError(t, err)
	case <-time.After(prompt):
		t.Fatal("something is left that a shutdown waits for")
	}
}

// A client resumes its own permit by ID, and a renewal finds the old ID missing.
func TestResumingOwnPermitIsNotALoss(t *testing.T) {
	t.Parallel()
	c, proxy := connectViaProxy(t, holdfast.WithLease(600*time.Millisecond))
	e := c.ExpirableSemaphore(t.Name())
	set(t, e, 1)
	p, err := e.Acquire(t.Context())
	require.NoError(t, err)
	ctx := p.Context()
	proxy.Add(faultproxy.Rule{Match: func(cmd []string) bool { return slices.Contains(cmd, "resume") }, Do: faultproxy.DropReply, Times: 1})
	q, err := e.Resume(t.Context(), p.ID())
	require.NoError(t, err)
	require.ErrorIs(t, context.Cause(ctx), holdfast.ErrReleased)
	require.NoError(t, q.Release(t.Context()))
}
