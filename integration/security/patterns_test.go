package security

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/rgroup"
)

// combined returns the permissions of a primitive's row and of an addition to it.
func combined(t *testing.T, row, addition string) permissions {
	rows := documented(t)
	require.Contains(t, rows, addition)
	r := rows[row]
	r.commands = slices.Concat(r.commands, rows[addition].commands)
	return r
}

func TestACLGroup(t *testing.T) {
	t.Parallel()
	p, done := newPair(t, combined(t, "Election", "for a Group, with the Election row")), errors.New("done")
	err := p.a.Group("g").Run(bounded(t), []string{"s"}, func(ctx context.Context, _ rgroup.Shard) error {
		if _, err := p.b.Group("g").Members(ctx); err != nil {
			return err
		}
		return done
	})
	require.ErrorIs(t, err, done)
	require.NotContains(t, p.closeAndReadLog(), "refused")
}

func TestACLRunJob(t *testing.T) {
	t.Parallel()
	p := newPair(t, combined(t, "Lock", "for Idempotent, with the Lock row"))
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	require.ErrorIs(t, p.a.RunJob(ctx, "n", holdfast.Job{
		Next: func(after time.Time) time.Time { return after.Truncate(time.Millisecond).Add(time.Millisecond) },
		Func: func(context.Context, time.Time) error { stop(); return nil },
	}), context.Canceled)
}

func TestACLIdempotent(t *testing.T) {
	t.Parallel()
	p := newPair(t, combined(t, "Lock", "for Idempotent, with the Lock row"))
	for _, replayed := range []bool{false, true} {
		result, err := p.a.Idempotent(t.Context(), "n", time.Minute, func(context.Context) ([]byte, error) { return nil, nil })
		require.NoError(t, err)
		require.Equal(t, replayed, result.Replayed)
	}
}
