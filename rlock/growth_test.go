package rlock

import (
	"context"
	"strconv"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/testkit/scripttest"
)

// fillQueueScript builds the queue of a fair lock, in the form that acquire_fair.lua writes.
var fillQueueScript = redis.NewScript(`
local clock = redis.call('TIME')
local now = clock[1] * 1000 + math.floor(clock[2] / 1000)
for i = ARGV[1], ARGV[2] do
  local owner = string.format('client%06d:x:1', i)
  redis.call('RPUSH', KEYS[1], owner)
  redis.call('ZADD', KEYS[2], string.format('%.0f', now + i * ARGV[3]), owner)
  redis.call('ZADD', KEYS[3], string.format('%.0f', now + 600000), owner)
end
for _, key in ipairs(KEYS) do
  redis.call('PEXPIRE', key, 86400000)
end
return 0`)

// Releasing a fair lock or joining its queue is fast however long the queue is. Acquiring it or leaving the
// queue moves up all later tickets, as Redisson does, and so takes linear time (see FairLock).
func TestLongFairQueueKeepsScriptsFast(t *testing.T) {
	const waiters, limit, each = 2000, 200, 10
	const wait = 5 * time.Minute
	b := newFairBench(t)
	meter := scripttest.NewMeter(b.Redis)
	holder, next := as("holder:x:1", 1, time.Minute), queueArgs("client000001:x:1", 2, time.Minute, wait)
	held := func() {
		b.Clear()
		require.EqualValues(t, scripttest.Done, b.Run(b.kind.Acquire, holder, time.Minute)[0])
		for i := 1; i <= waiters; i += 1000 {
			require.NoError(t, fillQueueScript.Run(context.Background(), b.Redis, []string{b.queue, b.timeout, b.alive}, i, i+999, wait.Milliseconds()).Err())
		}
	}
	free := func() { require.EqualValues(t, scripttest.Done, b.Run(b.kind.Release, holder, time.Minute)[0]) }
	for name, c := range map[string]struct {
		prepare, call func()
		limit         int
	}{
		"the holder releases": {held, free, limit},
		"another one waits": {held, func() {
			require.EqualValues(t, scripttest.Taken, b.Run(b.kind.Acquire, queueArgs("new:x:1", 2, time.Minute, wait), time.Minute)[0])
		}, limit},
		"the next one gets it": {func() { held(); free() }, func() {
			require.EqualValues(t, scripttest.Done, b.Run(b.kind.Acquire, next, time.Minute)[0])
		}, waiters * each},
		"one in the middle gives up": {held, func() {
			require.EqualValues(t, scripttest.Done, b.Run(b.kind.Queue.Dequeue, dequeueArgs("client001000:x:1", 3, wait), time.Minute)[0])
		}, waiters * each},
	} {
		t.Run(name, func(t *testing.T) {
			c.prepare()
			require.NoError(t, b.Redis.ConfigResetStat(t.Context()).Err())
			require.Less(t, meter.MostWork(t, c.call), c.limit)
			commands, err := strconv.Atoi(b.Redis.InfoMap(t.Context(), "stats").Item("Stats", "total_commands_processed"))
			require.NoError(t, err)
			require.Less(t, commands, limit, "the script calls a command for each ticket")
		})
	}
}
