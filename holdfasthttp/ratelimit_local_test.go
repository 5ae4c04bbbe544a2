package holdfasthttp

import (
	"slices"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/base/ceiling"
)

// admitted returns how many of three requests are admitted under a ceiling of one per period.
func admitted(c *localCounts, id string, period time.Duration, arrivedAt time.Time) (n int) {
	for range 3 {
		if _, isAdmitted := c.admit(id, []ceiling.Ceiling{{Amount: 1, Period: period}}, arrivedAt); isAdmitted {
			n++
		}
	}
	return n
}

func TestLateCheckCountsInTheWindowOfItsArrival(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := &localCounts{origin: time.Now()}
		time.Sleep(10 * time.Second)
		for i, step := range []struct {
			second time.Duration
			want   int
		}{{5, 1}, {4, 1}, {5, 0}, {3, 3}, {6, 1}, {5, 0}, {9, 1}, {8, 1}} {
			require.Equal(t, step.want, admitted(c, "a", time.Second, c.origin.Add(step.second*time.Second)), "step %d", i)
		}
	})
}

func TestNewKeyIsLimitedWhileTheTableIsFull(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const month = 27 * 24 * time.Hour
		c := &localCounts{origin: time.Now()}
		for i := range maxLocalWindows {
			c.admit(strconv.Itoa(i), []ceiling.Ceiling{{Amount: 1, Period: month}}, time.Now())
		}
		for i := range 3 { // Redis works again, but fails too often for the outage to end
			c.drop("another")
			synctest.Sleep(outageEnd - time.Minute)
			require.Equal(t, 1, admitted(c, "new"+strconv.Itoa(i), month, time.Now()))
			require.Len(t, c.keys, maxLocalWindows, "one key was evicted")
		}
	})
}

func TestEvictionKeepsTheBoundAndRefusesNoKeyWithinItsLimits(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := &localCounts{origin: time.Now()}
		ceilings := slices.Repeat([]ceiling.Ceiling{{Amount: 2, Period: time.Hour}}, 5)
		for range 2 {
			for i := range maxLocalWindows {
				_, isAdmitted := c.admit(strconv.Itoa(i), ceilings[:1+i%len(ceilings)], time.Now())
				require.True(t, isAdmitted)
				require.LessOrEqual(t, c.size, maxLocalWindows)
			}
		}
		size := 0
		for _, e := range c.keys {
			size += len(e.Value.(localKey).windows)
		}
		require.Equal(t, size, c.size)
		require.Len(t, c.keys, c.byUse.Len())
		require.Greater(t, size, maxLocalWindows-len(ceilings), "only as many keys as necessary are evicted")
	})
}

func TestFloodingKeyIsNotEvicted(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := &localCounts{origin: time.Now()}
		require.Equal(t, 1, admitted(c, "flood", time.Hour, time.Now()))
		for i := range 2 * maxLocalWindows {
			admitted(c, strconv.Itoa(i), time.Hour, time.Now())
			if i%(maxLocalWindows/2) == 0 {
				require.Zero(t, admitted(c, "flood", time.Hour, time.Now()))
			}
		}
	})
}

func TestSweepFreesOnlyTheWindowsThatHaveEnded(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := &localCounts{origin: time.Now()}
		require.Equal(t, 1, admitted(c, "hourly", time.Hour, time.Now()))
		require.Equal(t, 1, admitted(c, "brief", time.Second, time.Now()))
		synctest.Sleep(sweepInterval)
		require.Equal(t, 1, c.size)
		require.Zero(t, admitted(c, "hourly", time.Hour, time.Now()))
	})
}

func TestLocalCountsAreFreedAfterTheOutage(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const day = 24 * time.Hour
		c := &localCounts{origin: time.Now()}
		for range 2 {
			require.Equal(t, 1, admitted(c, "a", day, time.Now()))
			time.Sleep(2 * outageEnd)
			require.Zero(t, admitted(c, "a", day, time.Now()), "nothing shows that Redis is back")

			c.drop("another")
			synctest.Sleep(outageEnd + sweepInterval)
			require.Nil(t, c.keys)
			require.Zero(t, c.size)
			require.False(t, c.isRunning.Load())
		}
	})
}
