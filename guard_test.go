package holdfast_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/rlock"
)

// guarded wraps fn in a Guard whose request is the name of the lock.
func guarded(c *holdfast.Client, fn func(ctx context.Context, name string) (int, error), opts ...rlock.Option) func(context.Context, string) (int, error) {
	return holdfast.Guard(c, func(name string) string { return name }, fn, opts...)
}

// The lock is released whether the function returns, fails or panics.
func TestGuardAlwaysReleases(t *testing.T) {
	t.Parallel()
	c, rdb := clienttest.Connect(t), redistest.For(t).Client(t)
	failed := errors.New("no stock")
	for desc, end := range map[string]func() (int, error){
		"returns": func() (int, error) { return 1, nil },
		"fails":   func() (int, error) { return 2, failed },
		"panics":  func() (int, error) { panic("boom") },
	} {
		t.Run(desc, func(t *testing.T) {
			var held context.Context
			g := guarded(c, func(ctx context.Context, name string) (int, error) {
				require.True(t, exists(t, rdb, name), "not held")
				n, err := c.Lock(name).HoldCount(ctx)
				require.NoError(t, err)
				require.Equal(t, 1, n)
				held = ctx
				return end()
			})
			switch desc {
			case "panics":
				require.PanicsWithValue(t, "boom", func() { _, _ = g(t.Context(), t.Name()) })
			case "fails":
				n, err := g(t.Context(), t.Name())
				require.ErrorIs(t, err, failed)
				require.Equal(t, 2, n, "the function's result is returned")
			default:
				n, err := g(t.Context(), t.Name())
				require.NoError(t, err)
				require.Equal(t, 1, n)
			}
			require.False(t, exists(t, rdb, t.Name()), "not released")
			require.ErrorIs(t, context.Cause(held), holdfast.ErrReleased)
		})
	}
}

// The lock is released even if the context is canceled while the function runs.
func TestGuardReleasesAfterCancel(t *testing.T) {
	t.Parallel()
	c, rdb := clienttest.Connect(t), redistest.For(t).Client(t)
	ctx, cancel := context.WithCancel(t.Context())
	_, err := guarded(c, func(ctx context.Context, _ string) (int, error) {
		cancel()
		<-ctx.Done()
		return 0, ctx.Err()
	})(ctx, t.Name())
	require.ErrorIs(t, err, context.Canceled)
	require.NotErrorIs(t, err, holdfast.ErrUncertain)
	require.False(t, exists(t, rdb, t.Name()))

	_, err = guarded(c, func(context.Context, string) (int, error) {
		t.Error("ran under a context that was over")
		return 0, nil
	})(ctx, t.Name())
	require.ErrorIs(t, err, context.Canceled)
}

// A nested guard re-enters the lock.
func TestGuardNests(t *testing.T) {
	t.Parallel()
	c := clienttest.Connect(t)
	depth := 0
	var g func(context.Context, string) (int, error)
	g = guarded(c, func(ctx context.Context, name string) (int, error) {
		if depth++; depth < 3 {
			return g(ctx, name)
		}
		n, err := c.Lock(name).HoldCount(ctx)
		return n, err
	}, holdfast.Wait(0))
	n, err := g(t.Context(), t.Name())
	require.NoError(t, err)
	require.Equal(t, 3, n)
}

// Nil arguments and bad names are errors at the call.
func TestGuardRejectsInvalidArguments(t *testing.T) {
	t.Parallel()
	c := clienttest.Connect(t)
	key := func(name string) string { return name }
	fn := func(context.Context, string) (int, error) { return 1, nil }
	for desc, g := range map[string]func(context.Context, string) (int, error){
		"client":   holdfast.Guard(nil, key, fn),
		"key":      holdfast.Guard(c, nil, fn),
		"function": holdfast.Guard[string, int](c, key, nil),
		"lease":    guarded(c, fn, holdfast.Lease(0)),
	} {
		t.Run(desc, func(t *testing.T) {
			n, err := g(t.Context(), t.Name())
			require.ErrorIs(t, err, holdfast.ErrInvalid)
			require.Zero(t, n)
		})
	}
	_, err := guarded(c, fn)(nil, t.Name())
	require.ErrorIs(t, err, holdfast.ErrInvalid)
	_, err = guarded(c, fn)(t.Context(), "")
	require.ErrorIs(t, err, holdfast.ErrInvalid)
	_, err = guarded(c, fn, nil)(t.Context(), t.Name())
	require.NoError(t, err, "a nil option is no option")
}

// The guarded function gets its hold from the context, for any kind of lock.
func TestGuardWithAnyLock(t *testing.T) {
	t.Parallel()
	c := clienttest.Connect(t)
	_, ok := rlock.FromContext(t.Context())
	require.False(t, ok)
	g := holdfast.GuardWith(func(name string) rlock.Locker { return c.FencedLock(name) }, func(ctx context.Context, _ string) (int64, error) {
		type key struct{}
		h, ok := rlock.FromContext(context.WithValue(ctx, key{}, 1))
		require.True(t, ok)
		require.Equal(t, t.Name(), h.Name())
		return h.Token(), h.Extend(ctx, time.Minute)
	})
	for want := range int64(2) {
		token, err := g(t.Context(), t.Name())
		require.NoError(t, err)
		require.Equal(t, want+1, token)
	}
}
