package primitives

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/testkit/permittest"
)

// A client has one small record per name, however many operations it has sent.
func TestRecordDoesNotGrowWithTheOperations(t *testing.T) {
	eachPermitKind(t, permittest.Kinds, func(f *permitFixture) {
		const operations = 300
		_, c := f.connectVia()
		g := f.New(c, f.name, operations)
		require.NoError(f, g.Create(f.Context()))
		for range operations - 1 {
			if f.HasPermits {
				require.NoError(f, g.Try(f.Context()))
			}
			require.NoError(f, g.Release(f.Context()))
		}
		all, err := f.admin.Keys(f.Context(), "*"+f.name+"*").Result()
		require.NoError(f, err)
		records := 0
		for _, key := range all {
			if strings.Contains(key, "last:") {
				records++
				require.Less(f, f.admin.StrLen(f.Context(), key).Val(), int64(100))
			}
		}
		require.Equal(f, 1, records)
	})
}
