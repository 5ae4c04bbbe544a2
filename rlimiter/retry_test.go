package rlimiter_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/rlimiter"
)

// The window is full. It has ten groups of grants of 2 permits, which leave after 1 to 10 hours.
func TestReportedWaitIsEnoughForALargeRequest(t *testing.T) {
	t.Parallel()
	redistest.For(t)
	for _, c := range []struct {
		group, wanted int64
		least, most   int64 // hours
	}{
		{100, 600, 3, 3},
		{100, 601, 4, 4},
		{100, 1400, 7, 7},
		{100, 1401, 8, 8},
		{100, 2000, 10, 10},
		{500, 3001, 4, 5}, // too many to count
		{500, 6001, 7, 8},
	} {
		t.Run(fmt.Sprint(c.wanted, " of ", 20*c.group), func(t *testing.T) {
			l := clienttest.Connect(t).RateLimiter(t.Name())
			set(t, l, 20*c.group, 10*time.Hour)
			for i := range 10 {
				fill(t, t.Name(), c.group, 2, time.Duration(i)*time.Hour)
			}
			d, err := l.Allow(t.Context(), c.wanted)
			require.NoError(t, err)
			for _, wait := range []time.Duration{
				d.RetryAfter,
				remaining(t, l.TryAcquire(t.Context(), c.wanted)),
				remaining(t, l.TryAcquire(t.Context(), c.wanted, rlimiter.Wait(time.Minute))),
			} {
				require.GreaterOrEqual(t, wait.Round(time.Hour), time.Duration(c.least)*time.Hour)
				require.LessOrEqual(t, wait.Round(time.Hour), time.Duration(c.most)*time.Hour)
			}
		})
	}
}
