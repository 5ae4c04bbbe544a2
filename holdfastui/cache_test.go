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
		reused.Pass("a*", func(pattern string) int { return c.get(pattern, func() (int, bool) { return 1, false }) })
		require.Equal(t, 1, c.get("a*", func() (int, bool) { return 2, false }))
	})
}

func TestSpoiledSearchIsRepeatedAtTheNextUpdateButNotAllTheTime(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var c cache[int]
		searches := 0
		update := func() int {
			defer time.Sleep(2 * time.Second)
			return c.get("*", func() (int, bool) { searches++; time.Sleep(3 * time.Second); return searches, true })
		}
		require.Equal(t, []int{1, 2, 2, 2, 2, 3}, []int{update(), update(), update(), update(), update(), update()})
	})
}
