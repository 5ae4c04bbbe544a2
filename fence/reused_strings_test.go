package fence_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/fence"
	"github.com/holdfast-go/holdfast/internal/testkit/reused"
)

func TestReusedStringsAreCopied(t *testing.T) {
	t.Parallel()
	build := func(s string) []any {
		table, err := fence.NewTable(fence.SQLite, fence.Names{Table: s, Key: s, Fence: "fence"})
		require.NoError(t, err)
		return []any{table.By(s), new(fence.Values).By(s), fence.Set(s, s), fence.Expr(s, s, s, 1)}
	}
	require.Equal(t, build("n"), reused.Pass("n", build))
}
