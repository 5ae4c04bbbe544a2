package rlimiter_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/rlimiter"
)

// A limiter expires, and its rate is set again while the window still exists. The window's old expiry
// must not remove the later grants.
func TestRateSetAgainKeepsLaterGrants(t *testing.T) {
	const interval = 2 * time.Second
	l, ctx := connect(t).RateLimiter(name(t)), t.Context()
	set(t, l, 10, interval)
	require.NoError(t, l.Acquire(ctx, 1))
	_, err := l.Expire(ctx, time.Millisecond)
	require.NoError(t, err)
	redistest.Eventually(t, prompt, func() bool {
		there, err := l.Exists(ctx)
		return err == nil && !there
	}, "the limiter goes")
	set(t, l, 10, interval)
	require.NoError(t, l.Acquire(ctx, 1))
	require.Equal(t, time.Duration(-1), rlimiter.Server().Client(t).PTTL(ctx, "{"+name(t)+"}:permits").Val())
}

// More grants have left the window than one command drops, and it holds as many as one command reads.
// Each command of Release must still make progress.
func TestReleaseProgressesPastManyExpiredGrants(t *testing.T) {
	l := connect(t).RateLimiter(name(t))
	require.NoError(t, l.SetRate(t.Context(), rlimiter.Overall, 10_000, time.Hour))
	fill(t, name(t), 300, 2, time.Hour+time.Second)
	fill(t, name(t), 200, 2, 30*time.Minute)
	before := rlimiter.Scripts(t)
	require.NoError(t, l.Release(t.Context(), 1))
	require.Less(t, rlimiter.Scripts(t)-before, 10)
	require.EqualValues(t, 10_000-399, available(t, l))
}
