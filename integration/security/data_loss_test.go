package security

import (
	"context"
	"errors"
	"testing"

	"github.com/stretchr/testify/require"
)

// WithDefault needs no permission beyond the rows of the semaphores.
func TestACLWithDefault(t *testing.T) {
	rows := documented(t)
	t.Run("Semaphore", func(t *testing.T) {
		ctx, s := bounded(t), newPair(t, rows["Semaphore"]).a.Semaphore("s").WithDefault(2)
		_, err := s.Available(ctx)
		require.NoError(t, errors.Join(err, s.Acquire(ctx, 1), s.Release(ctx, 2)))
	})
	t.Run("ExpirableSemaphore", func(t *testing.T) {
		ctx, e := bounded(t), newPair(t, rows["ExpirableSemaphore"]).a.ExpirableSemaphore("e").WithDefault(2)
		require.NoError(t, e.Do(ctx, func(ctx context.Context) error { return e.AddPermits(ctx, 1) })) // the release is discarded
	})
}
