package faults

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// A proxy between client and server may reply with its own error, whether or not the command has run. No hold is
// lost.
func TestUnknownErrorReplyLosesNothing(t *testing.T) {
	t.Parallel()
	const text = "upstream failure"
	for what, do := range map[string]faultproxy.Action{
		"has run": faultproxy.Misreport(text),
		"has not": faultproxy.Refusal(text),
	} {
		t.Run(what, func(t *testing.T) {
			t.Parallel()
			srv := redistest.Start(t)
			p, c := connectVia(t, srv, nil)
			ctx, direct := t.Context(), srv.Client(t)
			once := func(call func() error) {
				t.Helper()
				f := p.Add(faultproxy.Rule{Match: anyScript, Times: 1, Do: do})
				defer f.Remove()
				require.NoError(t, call())
				require.Equal(t, 1, f.Hits())
			}

			var h *holdfast.Hold
			once(func() (err error) { h, err = c.Lock("lock").TryLock(ctx); return err })
			once(func() error { return h.Unlock(ctx) })
			requireNoKeys(t, direct, "lock")

			s := c.Semaphore("permits")
			_, err := s.TrySetPermits(ctx, 3)
			require.NoError(t, err)
			once(func() error { return s.TryAcquire(ctx, 2) })
			require.Equal(t, "1", direct.Get(ctx, "permits").Val())
			once(func() error { return s.Release(ctx, 2) })
			require.Equal(t, "3", direct.Get(ctx, "permits").Val())
		})
	}
}

// If the error persists, the call fails soon, and anything it may have acquired is released in the background.
func TestPersistentUnknownErrorFailsTheCall(t *testing.T) {
	t.Parallel()
	srv := redistest.Start(t)
	p, c := connectVia(t, srv, nil, holdfast.WithCommandTimeout(300*time.Millisecond))
	ctx, direct := t.Context(), srv.Client(t)
	s := c.Semaphore("permits")
	_, err := s.TrySetPermits(ctx, 3)
	require.NoError(t, err)

	f := p.Add(faultproxy.Rule{Match: anyScript, Do: faultproxy.Misreport("upstream failure")})
	requireError(t, s.TryAcquire(ctx, 2), holdfast.ErrDenied)
	_, err = c.Lock("lock").TryLock(ctx)
	requireError(t, err, holdfast.ErrDenied)
	done := async(func() (*holdfast.Hold, error) { return c.Lock("lock").Lock(context.Background()) })
	r := await(t, done, 2*prompt, "a caller without a time limit learns of it too")
	requireError(t, r.err, holdfast.ErrDenied)
	require.ErrorContains(t, r.err, "upstream failure")
	f.Remove()

	eventually(t, "permits are gone", func() bool { return direct.Get(ctx, "permits").Val() == "3" })
	requireNoKeys(t, direct, "lock")
}
