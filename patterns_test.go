package holdfast_test

import (
	"context"
	"crypto/rand"
	"errors"
	"sync/atomic"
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
	var last int64
	for range 2 {
		token, err := g(t.Context(), t.Name())
		require.NoError(t, err)
		require.Greater(t, token, last)
		last = token
	}
}

// Crowds, kills and outages are tested in fake time, in integration/simulation/primitives.

func TestEnsureLoadsLocksLoadsAndCreates(t *testing.T) {
	t.Parallel()
	c, name := clienttest.Connect(t), rand.Text()
	var calls []string
	note := func(call string) {
		if len(c.Holds()) > 0 {
			call += " under the lock"
		}
		calls = append(calls, call)
	}
	v, err := holdfast.Ensure(t.Context(), c, name,
		func(context.Context) (int, bool, error) { note("load"); return 0, false, nil },
		func(context.Context) (int, error) { note("create"); return 7, nil })
	require.NoError(t, err)
	require.Equal(t, 7, v)
	require.Equal(t, []string{"load", "load under the lock", "create under the lock"}, calls)
	require.False(t, exists(t, redistest.For(t).Client(t), name))
}

func TestEnsureBadInput(t *testing.T) {
	t.Parallel()
	c, ctx, broken := clienttest.Connect(t), t.Context(), errors.New("broken")
	var loads atomic.Int64
	load := func(context.Context) (int, bool, error) {
		if loads.Add(1) == 2 {
			return 0, false, broken
		}
		return 0, false, nil
	}
	create := func(context.Context) (int, error) { return 1, nil }
	errorOf := func(_ int, err error) error { return err }
	require.ErrorIs(t, errorOf(holdfast.Ensure(ctx, nil, "a", load, create)), holdfast.ErrInvalid)
	require.ErrorIs(t, errorOf(holdfast.Ensure(ctx, c, "a", load, nil)), holdfast.ErrInvalid)
	require.ErrorIs(t, errorOf(holdfast.Ensure(ctx, c, "", load, create)), holdfast.ErrInvalid)
	require.ErrorIs(t, errorOf(holdfast.Ensure(ctx, c, "a", load, create, holdfast.AtLeast(time.Second))), holdfast.ErrInvalid)
	require.ErrorIs(t, errorOf(holdfast.Ensure(ctx, c, rand.Text(), load, create)), broken)
	require.Empty(t, c.Holds())
}

func TestIdempotentStoresOnlyASuccess(t *testing.T) {
	t.Parallel()
	c, ctx, name, broken := clienttest.Connect(t), t.Context(), rand.Text(), errors.New("broken")
	_, err := c.Idempotent(ctx, name, 0, func(context.Context) ([]byte, error) { return nil, nil })
	require.ErrorIs(t, err, holdfast.ErrInvalid)
	_, err = c.Idempotent(ctx, name, time.Hour, func(context.Context) ([]byte, error) { return nil, broken })
	require.ErrorIs(t, err, broken)
	require.Panics(t, func() {
		_, _ = c.Idempotent(ctx, name, time.Hour, func(context.Context) ([]byte, error) { panic(broken) })
	})

	again := func(context.Context) ([]byte, error) { return nil, errors.New("it ran again") }
	_, err = c.Idempotent(ctx, name, time.Hour, func(ctx context.Context) ([]byte, error) {
		_, err := c.Idempotent(ctx, name, time.Hour, again)
		require.ErrorIs(t, err, holdfast.ErrInvalid)
		return nil, nil // an empty result is a result
	})
	require.NoError(t, err)
	result, err := clienttest.Connect(t).Idempotent(ctx, name, time.Hour, again)
	require.NoError(t, err)
	require.True(t, result.Replayed)
	require.Empty(t, result.Value)
}

func TestPatternsNameTheLineOfTheirCaller(t *testing.T) {
	t.Parallel()
	c, ctx := clienttest.Connect(t), t.Context()
	where := func(context.Context) ([]byte, error) { return []byte(c.Holds()[0].Where), nil }
	missing := func(context.Context) ([]byte, bool, error) { return nil, false, nil }
	for _, opts := range [][]rlock.Option{nil, {holdfast.Wait(redistest.Never)}} {
		result, err := c.Idempotent(ctx, rand.Text(), time.Hour, where, opts...)
		require.NoError(t, err)
		require.Contains(t, string(result.Value), "/patterns_test.go:")
		value, err := holdfast.Ensure(ctx, c, rand.Text(), missing, where, opts...)
		require.NoError(t, err)
		require.Contains(t, string(value), "/patterns_test.go:")
	}
}
