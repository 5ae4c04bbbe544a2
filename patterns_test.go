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
		require.ErrorIs(t, err, holdfast.ErrNotAcquired)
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
