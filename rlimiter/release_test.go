package rlimiter_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/rlimiter"
)

// More grants have left the window than one command drops, and it holds as many as one command reads.
// Each command of Release must still make progress.
func TestReleaseProgressesPastManyExpiredGrants(t *testing.T) {
	t.Parallel()
	c, sent := counted(t)
	l := c.RateLimiter(t.Name())
	require.NoError(t, l.SetRate(t.Context(), rlimiter.Overall, 10_000, time.Hour))
	fill(t, t.Name(), 300, 2, time.Hour+time.Second)
	fill(t, t.Name(), 200, 2, 30*time.Minute)
	sent.Reset()
	require.NoError(t, l.Release(t.Context(), 1))
	require.Less(t, sent.Total(), int64(10))
	require.EqualValues(t, 10_000-399, available(t, l))
}
