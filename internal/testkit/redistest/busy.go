package redistest

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// Busiest returns how long a script run by f blocks the server. Because other processes can stall the server, it
// repeats prepare and f up to ten times, until the result is below limit. If f runs several scripts, they must be
// alike, and the median counts.
func (s *Server) Busiest(tb testing.TB, limit time.Duration, prepare, f func()) time.Duration {
	tb.Helper()
	ctx, rdb := context.Background(), s.Client(tb)
	defer rdb.ConfigSet(ctx, "slowlog-log-slower-than", "10000")
	require.NoError(tb, rdb.ConfigSet(ctx, "slowlog-max-len", "1000").Err())
	best := time.Hour
	for try := 0; try < 10 && best > limit; try++ {
		prepare()
		require.NoError(tb, rdb.ConfigSet(ctx, "slowlog-log-slower-than", "0").Err())
		require.NoError(tb, rdb.SlowLogReset(ctx).Err())
		f()
		log, err := rdb.SlowLogGet(ctx, 1000).Result()
		require.NoError(tb, err)
		require.NoError(tb, rdb.ConfigSet(ctx, "slowlog-log-slower-than", "10000").Err())
		var took []time.Duration
		for _, entry := range log {
			if strings.HasPrefix(strings.ToLower(entry.Args[0]), "eval") {
				took = append(took, entry.Duration)
			}
		}
		require.NotEmpty(tb, took, "no script has run")
		slices.Sort(took)
		best = min(best, took[len(took)/2])
	}
	return best
}
