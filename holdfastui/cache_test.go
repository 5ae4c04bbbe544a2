package holdfastui

import (
	"testing"
	"testing/synctest"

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
