package sched

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestDeadlineIsNearOnlyInItsLastQuarter(t *testing.T) {
	const ms = time.Millisecond
	start := time.Now()
	ctx, cancel := context.WithDeadline(t.Context(), start.Add(200*ms))
	defer cancel()
	d := DeadlineOf(ctx, start, time.Time{})

	require.False(t, d.IsNear(start.Add(189*ms), 10*ms))
	require.True(t, d.IsNear(start.Add(190*ms), 10*ms))
	require.False(t, d.IsNear(start.Add(149*ms), time.Hour))
	require.True(t, d.IsNear(start.Add(150*ms), time.Hour))
	require.False(t, DeadlineOf(t.Context(), start, time.Time{}).IsNear(start.Add(time.Hour), time.Hour), "no deadline")
}

func TestNeedGrowsWhileDeadlinesCutHoldsShort(t *testing.T) {
	const work, roundTrip = 20 * time.Millisecond, 100 * time.Microsecond
	var h HoldTime
	h.Observe(roundTrip)
	for range 40 {
		h.Observe(min(work, h.Need(roundTrip)))
	}
	require.Greater(t, h.Need(roundTrip), work)
}
