package security

import (
	"context"
	"errors"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/relection"
)

func TestACLClockTokens(t *testing.T) {
	rows := documented(t)
	for _, what := range []string{"FencedLock", "Election"} {
		t.Run(what, func(t *testing.T) {
			t.Parallel()
			r := rows[what]
			r.commands = slices.Concat(r.commands, rows["with WithClockTokens"].commands)
			p := newPair(t, r, holdfast.WithClockTokens())
			require.NoError(t, exercises[what](bounded(t), p))
			require.NoError(t, errors.Join(p.failures()...))
		})
	}
	t.Run("without set", func(t *testing.T) {
		p := newPair(t, rows["Election"], holdfast.WithClockTokens())
		err := p.a.Election("n").Run(bounded(t), func(context.Context, relection.Term) error { return errors.New("elected") })
		require.ErrorIs(t, err, holdfast.ErrDenied)
		require.ErrorContains(t, err, "SET")
	})
}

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
