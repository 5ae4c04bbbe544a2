package primitives

import (
	"context"
	"encoding/json"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/relection"
)

func tokenKeyOf(name string) string { return "redisson_lock_token:{" + name + "}" }

// nextToken acquires and releases the fenced lock named after the test.
func nextToken(t *testing.T, c *holdfast.Client) int64 {
	t.Helper()
	h, err := c.FencedLock(t.Name()).TryLock(t.Context())
	require.NoError(t, err)
	require.NoError(t, h.Unlock(t.Context()))
	return h.Token()
}

func TestTokensGrowAcrossDataLoss(t *testing.T) {
	t.Parallel()
	ctx, rdb := t.Context(), redistest.For(t).Client(t)
	clock := clienttest.Connect(t)
	require.NoError(t, rdb.Set(ctx, tokenKeyOf(t.Name()), 41, 0).Err()) // a counter of Redisson

	start := rdb.Time(ctx).Val().UnixMicro()
	first := nextToken(t, clock)
	require.GreaterOrEqual(t, first, start)
	require.LessOrEqual(t, first, rdb.Time(ctx).Val().UnixMicro())
	require.Equal(t, first+1, rdb.Incr(ctx, tokenKeyOf(t.Name())).Val(), "Redisson increments the same key")

	require.NoError(t, rdb.Set(ctx, tokenKeyOf(t.Name()), first, 0).Err()) // an old snapshot
	second := nextToken(t, clock)
	require.Greater(t, second, first+1)
	require.NoError(t, rdb.Del(ctx, tokenKeyOf(t.Name())).Err())
	require.Greater(t, nextToken(t, clock), second)
}

// The counter is ahead of the clock here, as after the clock was set back.
func TestTokensAreExactUpToTheLimit(t *testing.T) {
	t.Parallel()
	const largest = int64(1<<52 - 1)
	ctx := t.Context()
	c := clienttest.Connect(t)
	lock := c.FencedLock(t.Name())
	require.NoError(t, lock.RaiseToken(ctx, largest-2))
	require.Equal(t, largest-1, nextToken(t, c))

	h, err := lock.Lock(ctx)
	require.NoError(t, err)
	require.Equal(t, largest, h.Token())
	inner, err := lock.Lock(h.Context())
	require.NoError(t, err)
	require.Equal(t, largest, inner.Token())
	require.NoError(t, inner.Unlock(ctx))
	current, err := lock.CurrentToken(ctx)
	require.NoError(t, err)
	require.Equal(t, largest, current)

	info, err := c.Inspect(ctx, t.Name())
	require.NoError(t, err)
	encoded, err := json.Marshal(info)
	require.NoError(t, err)
	require.Contains(t, string(encoded), `"token":4503599627370495`)

	handle, err := h.Detach()
	require.NoError(t, err)
	h, err = clienttest.Connect(t).Resume(ctx, handle)
	require.NoError(t, err)
	require.Equal(t, largest, h.Token())
	require.NoError(t, h.Unlock(ctx))

	_, err = lock.TryLock(ctx)
	require.ErrorIs(t, err, holdfast.ErrInvalid)
	require.False(t, exists(t, redistest.For(t).Client(t), t.Name()))
}

func TestTokensLeaveOtherValuesAlone(t *testing.T) {
	t.Parallel()
	ctx, rdb := t.Context(), redistest.For(t).Client(t)
	require.NoError(t, rdb.Set(ctx, tokenKeyOf(t.Name()), "1.7e+15", 0).Err())
	_, err := clienttest.Connect(t).FencedLock(t.Name()).TryLock(ctx)
	require.ErrorIs(t, err, holdfast.ErrInvalid)
	require.Equal(t, "1.7e+15", rdb.Get(ctx, tokenKeyOf(t.Name())).Val())
}

func TestTokensOfTermsGrowAcrossDataLoss(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	c, observer := clienttest.Connect(t), clienttest.Connect(t)
	stepDown := errors.New("step down")
	var last int64
	for range 3 {
		err := c.Election(t.Name()).Run(ctx, func(ctx context.Context, term relection.Term) error {
			require.Greater(t, term.Token(), last)
			last = term.Token()
			require.NoError(t, c.Election(t.Name()).IsLeader(ctx), "asked through another object")
			require.NoError(t, term.Proclaim(ctx, "here"))
			leader, err := observer.Election(t.Name()).Leader(ctx)
			require.NoError(t, err)
			require.Equal(t, last, leader.Token)
			require.Equal(t, "here", leader.Value)
			return stepDown
		})
		require.ErrorIs(t, err, stepDown)
		require.NoError(t, redistest.For(t).Client(t).Del(ctx, tokenKeyOf(t.Name())).Err())
	}
}
