package relection_test

import (
	"context"
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/relection"
)

var errEnough = errors.New("enough")

// A loss can be detected before the next renewal. The term then ends, and Run campaigns again.
func TestLossBetweenRenewalsEndsTerm(t *testing.T) {
	t.Parallel()
	for _, foundBy := range []string{"Proclaim", "stepping down"} {
		t.Run(foundBy, func(t *testing.T) {
			e, terms := clienttest.Connect(t).Election(t.Name()), 0
			err := e.Run(t.Context(), func(ctx context.Context, term relection.Term) error {
				if terms++; terms == 2 {
					return errEnough
				}
				require.NoError(t, term.Proclaim(ctx, "here"))
				require.NoError(t, redistest.For(t).Client(t).Del(t.Context(), t.Name()).Err())
				if foundBy == "Proclaim" {
					require.ErrorIs(t, term.Proclaim(t.Context(), "gone"), holdfast.ErrLost)
					require.Error(t, ctx.Err())
					require.ErrorIs(t, e.IsLeader(ctx), holdfast.ErrNotLeader)
				}
				return errors.New("the database has seen a larger token")
			})
			require.ErrorIs(t, err, errEnough)
		})
	}
}

func TestLockOfTheSameNameIsNoLeader(t *testing.T) {
	t.Parallel()
	c := clienttest.Connect(t)
	require.ErrorIs(t, c.Lock(t.Name()).Do(t.Context(), c.Election(t.Name()).IsLeader), holdfast.ErrNotLeader)
	require.ErrorContains(t, c.Election(t.Name()).IsLeader(t.Context()), "function of Run")
}

func TestWatchReportsImmediatelyCanceledTerm(t *testing.T) {
	t.Parallel()
	next := watch(t, clienttest.Connect(t).Election(t.Name()))
	require.Equal(t, "nobody", next())
	e := clienttest.Connect(t, holdfast.WithLabel("leader")).Election(t.Name())
	for range 5 {
		ctx, stop := context.WithCancel(t.Context())
		require.ErrorIs(t, e.Run(ctx, func(context.Context, relection.Term) error {
			stop()
			return nil
		}), context.Canceled)
		require.Equal(t, []string{"leader ", "nobody"}, []string{next(), next()})
	}
}
