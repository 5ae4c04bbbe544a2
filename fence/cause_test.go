package fence_test

import (
	"context"
	"database/sql"
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/fence"
)

func TestCanceledWriteKeepsEveryCauseButABusyLock(t *testing.T) {
	db, err := sql.Open("sqlite", ":memory:")
	require.NoError(t, err)
	defer db.Close()
	accounts, err := fence.NewTable(fence.SQLite, fence.Names{Table: "accounts", Key: "id", Fence: "fence"})
	require.NoError(t, err)
	ctx, cancel := context.WithCancelCause(t.Context())
	cancel(errors.Join(&holdfast.NotAcquiredError{}, &holdfast.NotHeldError{Reason: holdfast.Lost}))
	err = accounts.Claim(ctx, db, 1, 42)
	require.ErrorIs(t, err, holdfast.ErrLost)
	require.ErrorAs(t, err, new(*holdfast.NotHeldError))
	require.NotErrorIs(t, err, holdfast.ErrNotAcquired)
	require.NotErrorAs(t, err, new(*holdfast.NotAcquiredError))
}
