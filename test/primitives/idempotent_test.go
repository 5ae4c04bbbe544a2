package primitives

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/engine/core"
	"github.com/holdfast-go/holdfast/internal/feature/result"
	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

func TestIdempotentTakesAStringLockForBusy(t *testing.T) {
	t.Parallel()
	rdb, ctx := redistest.For(t).Client(t), t.Context()
	with, without := clienttest.Connect(t, holdfast.WithStringLocks()), clienttest.Connect(t)
	takeOver := func(context.Context) ([]byte, error) { return []byte("v"), rdb.Set(ctx, "n", "token", time.Hour).Err() }
	requireInvalid := func(c *holdfast.Client) {
		t.Helper()
		_, err := c.Idempotent(ctx, "n", time.Hour, takeOver)
		require.ErrorIs(t, err, holdfast.ErrInvalid)
		_, err = result.Peek(ctx, core.ServicesOf(c), "n")
		require.ErrorIs(t, err, holdfast.ErrInvalid)
	}

	res, err := with.Idempotent(ctx, "n", time.Hour, takeOver)
	require.NoError(t, err)
	require.Equal(t, "v", string(res.Value))
	require.EqualValues(t, 1, rdb.Del(ctx, result.Key(core.ServicesOf(with), "n")).Val(), "the success is stored")

	_, err = with.Idempotent(ctx, "n", time.Hour, takeOver)
	require.ErrorIs(t, err, holdfast.ErrNotAcquired)
	status, err := result.Peek(ctx, core.ServicesOf(with), "n")
	require.NoError(t, err)
	require.Equal(t, result.Status{IsLocked: true}, status)

	requireInvalid(without)
	require.NoError(t, rdb.Persist(ctx, "n").Err())
	requireInvalid(with)
}
