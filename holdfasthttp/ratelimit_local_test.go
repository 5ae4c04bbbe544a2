package holdfasthttp

import (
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

func TestKeyThatDoesNotFitPassesUntilThereIsRoom(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := &localCounts{origin: time.Now()}
		require.Equal(t, 1, admitted(c, "first", time.Hour, time.Now()))
		for i := range maxLocalWindows {
			c.admit(strconv.Itoa(i), []ceiling.Ceiling{{Amount: 1, Period: time.Second}}, time.Now())
		}
		require.Len(t, c.keys, maxLocalWindows)
		require.Equal(t, 3, admitted(c, "late", time.Hour, time.Now()))

		c.drop("0")
		require.Equal(t, 1, admitted(c, "late", time.Hour, time.Now()))
		require.Equal(t, 3, admitted(c, "later", time.Hour, time.Now()))

		time.Sleep(sweepInterval)
		synctest.Wait()
		require.Equal(t, 1, admitted(c, "later", time.Hour, time.Now()))
		require.Zero(t, admitted(c, "first", time.Hour, time.Now()))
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
			time.Sleep(outageEnd + sweepInterval)
			synctest.Wait()
			require.Nil(t, c.keys)
			require.Zero(t, c.size)
			require.False(t, c.isRunning.Load())
		}
	})
}
