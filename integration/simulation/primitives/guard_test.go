package primitives

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/rlock"
)

// guard calls fn through a Guard.
func guard(s scene, c *holdfast.Client, fn func(context.Context, string) (int, error), opts ...rlock.Option) (int, error) {
	return holdfast.Guard(c, func(name string) string { return name }, fn, opts...)(s.Ctx, watchedName)
}

// A guard that times out returns an error, not just a zero result.
func TestGuardReturnsErrorOnTimeout(t *testing.T) {
	play(t, func(s scene) {
		const wait = 2 * time.Second
		c := s.Connect()
		n, err := guard(s, c, func(context.Context, string) (int, error) {
			start := time.Now()
			n, err := guard(s, c, func(context.Context, string) (int, error) { return 1, nil }, holdfast.Wait(wait))
			require.ErrorIs(s, err, holdfast.ErrNotAcquired)
			require.Zero(s, n)
			s.RequireElapsed(start, wait, 1, "the guard gave up")
			return 42, nil
		})
		require.NoError(s, err)
		require.Equal(s, 42, n)
	})
}

// The loss of the lock is reported along with the function's results.
func TestGuardReportsLoss(t *testing.T) {
	t.Parallel()
	for cause, opts := range map[string][]rlock.Option{"fixed lease": {holdfast.Lease(time.Second)}, "deleted": nil} {
		t.Run(cause, func(t *testing.T) {
			playSerially(t, func(s scene) {
				n, err := guard(s, s.Connect(), func(ctx context.Context, name string) (int, error) {
					if cause == "deleted" {
						require.NoError(s, s.Admin.Del(ctx, name).Err())
					}
					<-ctx.Done()
					require.ErrorIs(s, context.Cause(ctx), holdfast.ErrLost)
					return 7, errDone
				}, opts...)
				require.Equal(s, 7, n)
				require.ErrorIs(s, err, errDone)
				require.ErrorIs(s, err, holdfast.ErrLost)
				require.ErrorIs(s, err, holdfast.ErrNotHeld)
			})
		})
	}
}
