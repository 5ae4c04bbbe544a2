package primitives

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
	"github.com/holdfast-go/holdfast/relection"
	"github.com/holdfast-go/holdfast/rgroup"
)

func TestReleaseFailureOfAnotherCallDoesNotMeanDone(t *testing.T) {
	t.Parallel()
	c, other := clienttest.Connect(t), fmt.Errorf("%w: %w", holdfast.ErrReleaseFailed, holdfast.ErrUncertain)
	fail := func(context.Context) error { return other }
	failWithValue := func(context.Context) ([]byte, error) { return nil, other }
	ensure := func(loadErr error) func(context.Context, string) error {
		return func(ctx context.Context, name string) error {
			_, err := holdfast.Ensure(ctx, c, name, func(context.Context) ([]byte, bool, error) { return nil, false, loadErr }, failWithValue)
			return err
		}
	}
	for name, call := range map[string]func(ctx context.Context, name string) error{
		"lock": func(ctx context.Context, name string) error { return c.Lock(name).Do(ctx, fail) },
		"permit": func(ctx context.Context, name string) error {
			return c.ExpirableSemaphore(name).WithLimit(1).Do(ctx, fail)
		},
		"load":   ensure(other),
		"create": ensure(nil),
		"idempotent": func(ctx context.Context, name string) error {
			_, err := c.Idempotent(ctx, name, time.Hour, failWithValue)
			return err
		},
		"election": func(ctx context.Context, name string) error {
			return c.Election(name).Run(ctx, func(context.Context, relection.Term) error { return other })
		},
		"group": func(ctx context.Context, name string) error {
			return c.Group(name).Run(ctx, []string{"a"}, func(context.Context, rgroup.Shard) error { return other })
		},
		"job": func(ctx context.Context, name string) error { // only its context ends it
			ctx, cancel := context.WithCancelCause(ctx)
			cancel(other)
			return c.RunJob(ctx, name, holdfast.Job{
				Next: func(after time.Time) time.Time { return after.Add(time.Hour) },
				Func: func(context.Context, time.Time) error { return nil },
			})
		},
	} {
		t.Run(name+"/returned by the function", func(t *testing.T) {
			err := call(t.Context(), t.Name())
			require.ErrorIs(t, err, holdfast.ErrUncertain)
			require.NotErrorIs(t, err, holdfast.ErrReleaseFailed)
		})
		t.Run(name+"/cause of the context", func(t *testing.T) { // as in an errgroup
			ctx, cancel := context.WithCancelCause(t.Context())
			cancel(other)
			err := call(ctx, t.Name())
			require.ErrorIs(t, err, holdfast.ErrUncertain)
			require.NotErrorIs(t, err, holdfast.ErrReleaseFailed)
		})
	}
}
