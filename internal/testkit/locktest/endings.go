package locktest

import (
	"context"
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/rlock"
)

func neverShortened(t *testing.T, k Kind) {
	l := k.New(t)(name(t))
	outer, err := l.Lock(t.Context())
	require.NoError(t, err)
	inner, err := l.Lock(outer.Context(), rlock.Lease(redistest.Never/2))
	if k.NonReentrant {
		require.ErrorIs(t, err, errs.ErrReentry)
	} else {
		require.NoError(t, err)
	}
	ttl, err := l.TTL(t.Context())
	require.NoError(t, err)
	require.Greater(t, ttl, redistest.Never-redistest.Hang)
	if inner != nil {
		require.NoError(t, inner.Unlock(t.Context()))
	}
	require.NoError(t, outer.Unlock(t.Context()))
}

func extend(t *testing.T, k Kind) {
	n := name(t)
	l := k.New(t)(n)
	h, err := l.Lock(t.Context(), rlock.Lease(redistest.Never/2))
	require.NoError(t, err)
	before := h.ExpiresAt()
	require.NoError(t, h.Extend(t.Context(), redistest.Never))
	require.GreaterOrEqual(t, h.ExpiresAt().Sub(before), redistest.Never/3)
	ttl, err := l.TTL(t.Context())
	require.NoError(t, err)
	require.Greater(t, ttl, redistest.Never-redistest.Hang)
	require.NoError(t, h.Extend(t.Context(), redistest.Never/2))
	ttl, err = l.TTL(t.Context())
	require.NoError(t, err)
	require.Greater(t, ttl, redistest.Never-redistest.Hang, "never shortened")
	require.ErrorIs(t, h.Extend(t.Context(), 0), errs.ErrInvalid)
	k.del(t, n)
	require.ErrorIs(t, h.Extend(t.Context(), redistest.Never/2), errs.ErrLost)
	require.ErrorIs(t, context.Cause(h.Context()), errs.ErrLost)
	require.ErrorIs(t, h.Extend(t.Context(), redistest.Never/2), errs.ErrNotHeld)
}

func detachAndResume(t *testing.T, k Kind) {
	n := name(t)
	l1, l2 := k.New(t)(n), k.New(t)(n)
	h, err := l1.Lock(t.Context())
	require.NoError(t, err)
	handle, err := h.Detach()
	if k.NoHandOver {
		require.ErrorIs(t, err, errs.ErrInvalid)
		require.NoError(t, h.Context().Err(), "the hold is unaffected")
		require.NoError(t, h.Unlock(t.Context()))
		return
	}
	require.NoError(t, err)
	require.Error(t, h.Context().Err())
	require.ErrorIs(t, h.Unlock(t.Context()), errs.ErrNotHeld)
	_, err = h.Detach()
	require.ErrorIs(t, err, errs.ErrNotHeld)
	requireBusy(t, k.rival(l1), as(t, "b"))

	taken, err := k.Resume(l2, t.Context(), handle)
	require.NoError(t, err)
	_, err = k.Resume(l1, t.Context(), handle)
	require.ErrorIs(t, err, errs.ErrNotHeld, "a handle works once")
	requireBusy(t, k.rival(l1), as(t, "b"))
	require.NoError(t, taken.Unlock(t.Context()))
	locked, err := l1.IsLocked(t.Context())
	require.NoError(t, err)
	require.False(t, locked)

	_, err = k.Resume(l1, t.Context(), "nonsense")
	require.ErrorIs(t, err, errs.ErrInvalid)
	if k.NonReentrant {
		return
	}
	outer, err := l1.Lock(t.Context())
	require.NoError(t, err)
	inner, err := l1.Lock(outer.Context())
	require.NoError(t, err)
	_, err = inner.Detach()
	require.ErrorIs(t, err, errs.ErrInvalid)
	require.NoError(t, inner.Unlock(t.Context()))
	require.NoError(t, outer.Unlock(t.Context()))
}

func forceUnlock(t *testing.T, k Kind) {
	n := name(t)
	l1, l2 := k.New(t)(n), k.New(t)(n)
	opened, err := l2.ForceUnlock(t.Context())
	require.NoError(t, err)
	require.False(t, opened)

	h, err := l1.Lock(t.Context())
	require.NoError(t, err)
	opened, err = l2.ForceUnlock(t.Context())
	require.NoError(t, err)
	require.True(t, opened)
	other, err := k.rival(l2).TryLock(as(t, "b"))
	require.NoError(t, err)
	require.ErrorIs(t, h.Extend(t.Context(), redistest.Never), errs.ErrLost)
	require.ErrorIs(t, context.Cause(h.Context()), errs.ErrLost)
	require.ErrorIs(t, h.Unlock(t.Context()), errs.ErrLost)
	held, err := k.rival(l2).IsHeld(as(t, "b"))
	require.NoError(t, err)
	require.True(t, held)
	require.NoError(t, other.Unlock(t.Context()))

	h, err = l2.Lock(t.Context())
	require.NoError(t, err)
	opened, err = l2.ForceUnlock(t.Context())
	require.NoError(t, err)
	require.True(t, opened)
	require.Error(t, h.Context().Err(), "a hold of the same client ends immediately")
}

func unlockAfterContext(t *testing.T, k Kind) {
	l := k.New(t)(name(t))
	ctx, cancel := context.WithCancel(t.Context())
	h, err := l.Lock(ctx)
	require.NoError(t, err)
	cancel()
	require.ErrorIs(t, h.Context().Err(), context.Canceled)
	locked, err := l.IsLocked(t.Context())
	require.NoError(t, err)
	require.True(t, locked, "cancellation does not release the lock")
	RequireReleaseSent(t, h.Unlock(ctx))
	redistest.Eventually(t, func() bool {
		locked, err := l.IsLocked(t.Context())
		require.NoError(t, err)
		return !locked
	}, "the lock is released")
}

// RequireReleaseSent checks the error of a release whose context was already done. Such a call waits only briefly
// for the reply, so on a loaded machine it returns ErrUncertain and completes in the background.
func RequireReleaseSent(t testing.TB, err error) {
	t.Helper()
	if !errors.Is(err, errs.ErrUncertain) {
		require.NoError(t, err)
	}
}

func waitEndsWithContext(t *testing.T, k Kind) {
	l := k.New(t)(name(t))
	h, err := l.Lock(t.Context())
	require.NoError(t, err)
	cause := errors.New("request canceled")
	ctx, cancel := context.WithCancelCause(as(t, "b"))
	got := make(chan error, 1)
	go func() {
		_, err := k.rival(l).Lock(ctx)
		got <- err
	}()
	cancel(cause)
	err = redistest.Receive(t, got, "the wait ends")
	require.ErrorIs(t, err, context.Canceled)
	require.ErrorIs(t, err, cause)
	require.NotErrorIs(t, err, errs.ErrNotAcquired)
	require.NoError(t, h.Unlock(t.Context()))
}

func doPanics(t *testing.T, k Kind) {
	l := k.New(t)(name(t))
	require.PanicsWithValue(t, "boom", func() {
		_ = l.Do(t.Context(), func(context.Context) error { panic("boom") })
	})
	locked, err := l.IsLocked(t.Context())
	require.NoError(t, err)
	require.False(t, locked)
}

func do(t *testing.T, k Kind) {
	l := k.New(t)(name(t))
	cause := errors.New("fn failed")
	err := l.Do(t.Context(), func(ctx context.Context) error {
		held, err := l.IsHeld(ctx)
		require.NoError(t, err)
		require.True(t, held)
		return cause
	})
	require.ErrorIs(t, err, cause)
	locked, err := l.IsLocked(t.Context())
	require.NoError(t, err)
	require.False(t, locked)

	h, err := l.Lock(t.Context())
	require.NoError(t, err)
	err = k.rival(l).Do(t.Context(), func(context.Context) error {
		t.Error("ran without the lock")
		return nil
	}, rlock.Wait(0))
	require.ErrorIs(t, err, errs.ErrNotAcquired)
	require.NoError(t, h.Unlock(t.Context()))
}
