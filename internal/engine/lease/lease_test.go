package lease

import (
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/base/errs"
)

func TestMargin(t *testing.T) {
	for d, margin := range map[time.Duration]time.Duration{
		time.Millisecond:       250 * time.Microsecond,
		20 * time.Millisecond:  5 * time.Millisecond,
		40 * time.Millisecond:  10 * time.Millisecond,
		time.Second:            10 * time.Millisecond,
		30 * time.Second:       300 * time.Millisecond,
		100 * time.Millisecond: 10 * time.Millisecond,
	} {
		require.Equal(t, margin, Margin(d), d)
	}
}

// A positive lease never rounds to none, and the longest doesn't overflow.
func TestRound(t *testing.T) {
	for d, want := range map[time.Duration]time.Duration{
		1: time.Millisecond, time.Millisecond: time.Millisecond,
		1500 * time.Microsecond: 2 * time.Millisecond, math.MaxInt64: Max,
	} {
		require.Equal(t, want, Round(d))
	}
	require.ErrorIs(t, Check(0, "lease"), errs.ErrInvalid)
	require.ErrorIs(t, Check(-1, "lease"), errs.ErrInvalid)
	require.Less(t, Max.Milliseconds(), int64(1)<<53, "a Lua number holds it exactly")
}
