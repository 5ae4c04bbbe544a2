package holdfastui

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/testkit/reused"
)

func TestCacheKeepsReusedPattern(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var c cache[int]
		reused.Pass("a*", func(pattern string) int {
			return c.get(pattern, scanShare, func() (int, effort) { return 1, effort{} })
		})
		require.Equal(t, 1, c.get("a*", scanShare, func() (int, effort) { return 2, effort{} }))
	})
}

func TestSpoiledSearchIsRepeatedAtTheNextUpdateButNotAllTheTime(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var c cache[int]
		searches := 0
		update := func() int {
			defer time.Sleep(2 * time.Second)
			return c.get("*", scanShare, func() (int, effort) {
				searches++
				time.Sleep(3 * time.Second)
				return searches, effort{3 * time.Second, true}
			})
		}
		require.Equal(t, []int{1, 2, 2, 2, 2, 3}, []int{update(), update(), update(), update(), update(), update()})
	})
}

func TestOneLateReplyDoesNotKeepOldRows(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var c cache[int]
		reads := 0
		update := func(cost time.Duration) int {
			defer time.Sleep(2 * time.Second)
			return c.get("1", rereadShare, func() (int, effort) { reads++; return reads, effort{cost: cost} })
		}
		const fast, slow = time.Millisecond, 900 * time.Millisecond
		require.Equal(t, []int{1, 2, 3, 4, 5, 5}, []int{update(fast), update(slow), update(fast), update(slow), update(slow), update(slow)})
		require.Zero(t, rereadShare.rest(effort{cost: slow}, effort{slow, true}), "the first read after an outage")
	})
}

func TestScanAndRereadsTogetherTakeATenthOfTheTime(t *testing.T) {
	t.Parallel()
	for _, rereadCost := range []time.Duration{time.Millisecond, 50 * time.Millisecond, time.Second} {
		synctest.Test(t, func(t *testing.T) {
			var scans, lists cache[int]
			var scanning, rereading time.Duration
			spend := func(total *time.Duration, cost time.Duration) (int, effort) {
				time.Sleep(cost)
				*total += cost
				return 0, effort{cost: cost}
			}
			for end := time.Now().Add(time.Hour); time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
				scans.get("*", scanShare, func() (int, effort) { return spend(&scanning, 3*time.Second) })
				lists.get("1", rereadShare, func() (int, effort) {
					scans.postpone("*", scanShare, rereadCost)
					return spend(&rereading, rereadCost)
				})
			}
			require.InEpsilon(t, time.Hour/10, scanning+rereading, 0.03)
			require.Greater(t, scanning, time.Hour/21)
		})
	}
}

func TestOutageDiscardsASearchButRepeatedOutagesLeaveRedisTime(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var c cache[int]
		searches := 0
		update := func() int {
			defer time.Sleep(2 * time.Second)
			return c.get("*", scanShare, func() (int, effort) {
				searches++
				c.discard() // while the search runs
				time.Sleep(3 * time.Second)
				return searches, effort{cost: 3 * time.Second}
			})
		}
		require.Equal(t, []int{1, 2, 2, 2, 2, 3}, []int{update(), update(), update(), update(), update(), update()})
	})
}
