package primitives

import (
	"context"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/simulation/bubble"
)

func TestPatternsRunSoonAfterAStringLockIsReleased(t *testing.T) {
	t.Parallel()
	work := func(context.Context) ([]byte, error) { return nil, nil }
	for name, call := range map[string]func(context.Context, *holdfast.Client) error{
		"Idempotent": func(ctx context.Context, c *holdfast.Client) error {
			return bubble.ErrOf(c.Idempotent(ctx, "n", time.Hour, work, holdfast.Wait(time.Hour)))
		},
		"Ensure": func(ctx context.Context, c *holdfast.Client) error {
			return bubble.ErrOf(holdfast.Ensure(ctx, c, "n", func(context.Context) ([]byte, bool, error) { return nil, false, nil }, work))
		},
	} {
		t.Run(name, func(t *testing.T) {
			playSerially(t, func(s scene) {
				const held = 7 * time.Second // it ends between two fallback polls
				c := s.Connect(holdfast.WithStringLocks())
				require.NoError(s, s.Admin.Do(s.Ctx, "set", "n", "token", "px", time.Hour.Milliseconds()).Err())
				released := time.Now().Add(held)
				time.AfterFunc(held, func() { require.NoError(s, s.Admin.Del(s.Ctx, "n").Err()) })
				require.NoError(s, call(s.Ctx, c))
				require.WithinRange(s, time.Now(), released, released.Add(100*time.Millisecond+10*bubble.RoundTrip))
			})
		})
	}
}

func TestJobThatLosesItsLockToAStringReportsALoss(t *testing.T) {
	play(t, func(s scene) {
		ctx, cancel := context.WithCancel(s.Ctx)
		var log strings.Builder
		runs := 0
		err := s.Connect(holdfast.WithStringLocks()).RunJob(ctx, "n", holdfast.Job{
			Next: func(after time.Time) time.Time { return after.Truncate(time.Minute).Add(time.Minute) },
			Func: func(context.Context, time.Time) error {
				if runs++; runs == 2 {
					cancel()
					return nil
				}
				return s.Admin.Do(s.Ctx, "set", "n", "token", "px", 2000).Err()
			},
			Logger: slog.New(slog.NewTextHandler(&log, nil)),
		})
		require.ErrorIs(s, err, context.Canceled)
		require.Contains(s, log.String(), "expired or lost")
		require.NotContains(s, log.String(), "waits for Redis")
	})
}
