package rsemaphore

import (
	"testing"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"
)

// Bench.Run sends every request repeatedly, and again after later ones.
func TestDefaultScriptCountsOnce(t *testing.T) {
	t.Parallel()
	b := newBench(t, semaphoreScript, (*bench).state)
	const keep, lose = false, true
	for _, s := range []struct {
		name         string
		loseKey      bool
		argv         []any
		reply, state string
	}{
		{"release if it exists", lose, []any{"release", 1, channel, 1}, "0", "none"},
		{"release sets the default", lose, []any{"release", 1, channel, 0}, "1", "5"},
		{"acquire sets the default", lose, []any{"acquire", 2}, "1", "3"},
		{"release below the ceiling", keep, []any{"release", 1, channel, 0}, "1", "4"},
		{"release across the ceiling", keep, []any{"release", 3, channel, 1}, "1", "5"},
		{"largest release", keep, []any{"release", int64(maxPermits), channel, 0}, "1", "5"},
		{"refused acquire sets the default", lose, []any{"acquire", 6}, "15", "5"},
		{"drain takes the default", lose, []any{"drain"}, "1:5", "0"},
		{"zero is not missing", keep, []any{"acquire", 1}, "10", "0"},
		{"add overflows", lose, []any{"add", int64(maxPermits), channel, 0}, "3", "none"},
		{"add starts from the default", lose, []any{"add", 2, channel, 0}, "1", "7"},
		{"release above the ceiling", keep, []any{"release", 1, channel, 0}, "1", "7"},
		{"add below zero", lose, []any{"add", -8, channel, 0}, "1", "-3"},
		{"release from below zero", keep, []any{"release", 7, channel, 0}, "1", "4"},
	} {
		if s.loseKey {
			require.NoError(t, b.rdb.Del(t.Context(), b.key).Err())
		}
		require.Equal(t, s.reply, b.Run("with_default", append([]any{5, channel}, s.argv...)...), s.name)
		require.Equal(t, s.state, b.state(), s.name)
	}
}

func TestPermitsDefaultScriptCountsOnce(t *testing.T) {
	t.Parallel()
	a, b, c, x := letter('a'), letter('b'), letter('c'), letter('x')
	bench := newBench(t, permitsScript, (*bench).used)
	ctx := t.Context()
	for _, s := range []struct {
		name         string
		counter      string // set before the operation; "none" deletes it
		expired      bool   // an expired permit is added before the operation
		argv         []any
		reply, state string
	}{
		{"unknown permit", "none", false, []any{"release", channel, 1, a}, "-1", "3 []"},
		{"acquire sets the default", "none", false, []any{"acquire", 0, 2, 30 * minute, channel, a, b}, "1", "1 [a30 b30]"},
		{"only live permits are subtracted", "none", true, []any{"acquire", 0, 1, 30 * minute, channel, c}, "1", "0 [a30 b30 c30]"},
		{"release sets the default", "none", true, []any{"release", channel, 1, c}, "2", "1 [a30 b30]"},
		{"expired permit above the ceiling", "1", true, []any{"extend", a, 60 * minute, channel}, "1", "1 [a60 b30]"},
		{"expired permit below the ceiling", "0", true, []any{"extend", a, 60 * minute, channel}, "1", "1 [a60 b30]"},
		{"one of two is discarded", "2", false, []any{"release", channel, 0, a, b}, "4", "3 []"},
		{"acquire above the ceiling", "9", false, []any{"acquire", 0, 1, 30 * minute, channel, a}, "1:9", "8 [a30]"},
		{"release above the ceiling", "", true, []any{"release", channel, 1, a}, "2", "8 []"},
		{"add overflows", "none", false, []any{"add", int64(maxPermits), channel, 0}, "3", "none []"},
		{"add starts from the default", "none", false, []any{"add", -1, channel, 0}, "1", "2 []"},
	} {
		if s.counter == "none" {
			require.NoError(t, bench.rdb.Del(ctx, bench.key).Err())
		} else if s.counter != "" {
			require.NoError(t, bench.rdb.Set(ctx, bench.key, s.counter, 0).Err())
		}
		if s.expired {
			require.NoError(t, bench.rdb.ZAdd(ctx, permitsKey(bench.key), redis.Z{Score: 1, Member: x}).Err())
		}
		require.Equal(t, s.reply, bench.Run("with_default", append([]any{3, channel}, s.argv...)...), s.name)
		require.Equal(t, s.state, bench.used(), s.name)
	}
}
