package clock

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// An estimate ahead of the server would let a late command run. So a timestamp counts from its reply's arrival,
// and a better estimate is kept.
func TestEstimateIsNeverAheadOfTheServer(t *testing.T) {
	start := time.Now()
	after := func(ms int) time.Time { return start.Add(time.Duration(ms) * time.Millisecond) }
	c := New(false)
	_, known := c.At("key", start)
	require.False(t, known)

	c.Observe("key", 1000, after(0), after(40)) // the server read 1000 between 0 and 40
	ms, known := c.At("key", after(40))
	require.True(t, known)
	require.EqualValues(t, 1000, ms)

	c.Observe("key", 1070, after(80), after(81)) // a fast reply shows that it is 1070 now, not 1041
	ms, _ = c.At("key", after(81))
	require.EqualValues(t, 1070, ms)

	c.Observe("key", 1100, after(100), after(400)) // a slow reply is less precise, so the estimate stays
	ms, _ = c.At("key", after(400))
	require.EqualValues(t, 1389, ms)

	c.Observe("key", 500, after(500), after(501)) // the clock was set back
	ms, _ = c.At("key", after(501))
	require.EqualValues(t, 500, ms)

	c.Observe("key", 90_000, after(600), after(601)) // and ahead
	ms, _ = c.At("key", after(602))
	require.EqualValues(t, 90_001, ms)
}

// Each master of a cluster has its own clock. A slot without a reading uses the latest one.
func TestClusterSlotsHaveTheirOwnClocks(t *testing.T) {
	now := time.Now()
	c := New(true)
	c.Observe("{a}x", 1000, now, now)
	c.Observe("b", 5000, now, now)
	for key, want := range map[string]int64{"{a}y": 1000, "b": 5000, "c": 5000} {
		ms, known := c.At(key, now)
		require.True(t, known)
		require.Equal(t, want, ms, key)
	}
}
