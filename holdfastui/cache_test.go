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
		reused.Pass("a*", func(pattern string) int { return c.get(pattern, func() int { return 1 }) })
		require.Equal(t, 1, c.get("a*", func() int { return 2 }))
	})
}
