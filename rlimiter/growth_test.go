package rlimiter_test

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/internal/testkit/scripttest"
	"github.com/holdfast-go/holdfast/rlimiter"
)

// fillScript adds grants to a window as if they had been made a while ago.
var fillScript = redis.NewScript(`
local now = redis.call('TIME')
local at = now[1] * 1000 + math.floor(now[2] / 1000) - ARGV[3]
for i = 1, ARGV[1] do
  redis.call('ZADD', KEYS[1], string.format('%.0f', at), struct.pack('Bc0I', 16, string.format('%s%07d', ARGV[4], i), tonumber(ARGV[2])))
end
local left = redis.call('GET', KEYS[2]) or redis.call('HGET', KEYS[3], 'rate')
redis.call('SET', KEYS[2], string.format('%.0f', left - ARGV[1] * ARGV[2]))
return 0`)

var fills atomic.Int64

// fill adds grants of each permits to a limiter's window, dated ago in the past.
func fill(t testing.TB, name string, grants, each int64, ago time.Duration) {
	t.Helper()
	rdb := redistest.For(t).Client(t, noRetries)
	keys := []string{"{" + name + "}:permits", "{" + name + "}:value", name}
	id := fmt.Sprintf("%09d", fills.Add(1))
	require.NoError(t, fillScript.Run(t.Context(), rdb, keys, grants, each, ago.Milliseconds(), id).Err())
}

// A window has 4,000 grants, of which all, nearly all or none have just left it. No call blocks Redis
// for long, and each has the same effect as on a small window.
func TestLargeWindow(t *testing.T) {
	t.Parallel()
	const grants, interval, limit = 4000, time.Hour, 1500
	rdb := redistest.For(t).Client(t)
	meter := scripttest.NewMeter(rdb)
	l := clienttest.New(t, rdb).RateLimiter(t.Name())
	ctx := t.Context()
	for _, each := range []int64{1, 3} {
		const rate = 10 * grants
		// window creates a limiter with the given numbers of expired and live grants.
		window := func(left, live int64) func() {
			return func() {
				require.NoError(t, l.SetRate(ctx, rlimiter.Overall, rate, interval))
				fill(t, l.Name(), left, each, interval+time.Second)
				fill(t, l.Name(), live, each, interval/2)
			}
		}
		acquire := func(n int64) func() { return func() { require.NoError(t, l.TryAcquire(ctx, n)) } }
		for desc, c := range map[string]struct {
			prepare func()
			call    func()
			free    int64 // afterwards
		}{
			"acquire, all have left":          {window(grants, 0), acquire(7), rate - 7},
			"acquire, a few are left":         {window(grants, 10), acquire(7), rate - 10*each - 7},
			"acquire, many are left":          {window(grants/2, grants/2), acquire(7), rate - grants/2*each - 7},
			"acquire, none has left":          {window(0, grants), acquire(7), rate - grants*each - 7},
			"acquire all that there is":       {window(grants/2, grants/2), acquire(rate - grants/2*each), 0},
			"give nearly all back":            {window(0, grants), func() { require.NoError(t, l.Release(ctx, each*(grants-10))) }, rate - 10*each},
			"release, a few are left":         {window(grants, 10), func() { require.NoError(t, l.Release(ctx, each*9)) }, rate - each},
			"look":                            {window(grants/2, grants/2), func() { available(t, l) }, rate - grants/2*each},
			"change the rate":                 {window(0, grants), func() { require.NoError(t, l.UpdateRate(ctx, rlimiter.Overall, 2*rate, interval)) }, 2*rate - grants*each},
			"set again":                       {window(0, grants), func() { require.NoError(t, l.SetRate(ctx, rlimiter.Overall, 5, interval)) }, 5},
			"busy, many have to leave":        {window(0, grants), func() { require.Greater(t, remaining(t, l.TryAcquire(ctx, rate)), interval/3) }, rate - grants*each},
			"the server's clock was set back": {func() { window(0, grants)(); setBack(t, l.Name(), 24*time.Hour) }, func() { available(t, l) }, rate - grants*each},
		} {
			t.Run(fmt.Sprint(desc, ", grants of ", each), func(t *testing.T) {
				c.prepare()
				require.Less(t, meter.MostWork(t, c.call), limit)
				require.Equal(t, c.free, available(t, l))
			})
		}
	}
}
