package rrwlock

import (
	"context"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/base/keys"
	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/engine/lock"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/internal/testkit/scripttest"
)

// addReadersScript adds readers, each from a different client.
var addReadersScript = redis.NewScript(`
redis.call('HSET', KEYS[1], 'mode', 'read')
for i = ARGV[1], ARGV[2] do
  local holder = string.format('client%d:x:1', i)
  redis.call('HSET', KEYS[1], holder, 1)
  redis.call('SET', '{' .. KEYS[1] .. '}:' .. holder .. ':rwlock_timeout:1', 1, 'PX', ARGV[3])
end
redis.call('PEXPIRE', KEYS[1], 60000)
return 0`)

// addReaders adds the readers first to last, with the given TTL.
func addReaders(b *scripttest.Scripts, first, last int, ttl time.Duration) {
	const atOnce = 1000 // or a slow server is busy for long
	for ; first <= last; first += atOnce {
		err := addReadersScript.Run(context.Background(), b.Redis, []string{b.Key}, first, min(first+atOnce-1, last), ttl.Milliseconds()).Err()
		require.NoError(b.T, err)
	}
}

// However many clients read, no call blocks Redis for long.
func TestCrowdOfReadersCostsNothing(t *testing.T) {
	const readers, limit = 4000, 1000
	b := newBench(t)
	meter := scripttest.NewMeter(b.Redis)
	one := holding("client500:x:1", 1, m60, 0, 0)
	detached := lock.Args{HolderID: one.HolderID, ToHolderID: "h:detached:0", Reads: 1, ReadLease: m60}
	for desc, c := range map[string]struct {
		make   func(lock.Args) script.Call
		state  lock.Args
		answer int64
	}{
		"one leaves":       {readKind.Release, one, scripttest.Done},
		"one enters":       {readKind.Acquire, holding("new:x:1", 1, m60, 0, 0), scripttest.Done},
		"one enters again": {readKind.Update, withSeq(2, one), scripttest.Done},
		"one detaches":     {readKind.Transfer, detached, scripttest.Done},
		"one can't write":  {writeKind.Acquire, holding("new:x:1", 0, 0, 1, m60), scripttest.Taken},
	} {
		t.Run(desc, func(t *testing.T) {
			b.Clear()
			addReaders(b, 1, readers, time.Minute)
			work := meter.MostWork(t, func() { require.Equal(t, c.answer, b.Run(c.make, c.state, time.Minute)[0]) })
			require.Less(t, work, limit)
		})
	}
}

// All but one of many readers have died. The live one blocks writers, but only while it holds the lock.
func TestLastLiveReaderBlocksWriters(t *testing.T) {
	t.Parallel()
	b := newBench(t)
	addReaders(b, 2, 500, time.Millisecond)
	addReaders(b, 1, 1, time.Minute)
	last := keys.Suffixed(b.Key, "client500:x:1:rwlock_timeout:1")
	redistest.Eventually(t, func() bool { return b.Redis.Exists(t.Context(), last).Val() == 0 }, "they die")
	writer := holding("new:x:1", 0, 0, 1, m60)
	require.EqualValues(t, scripttest.Taken, b.Run(writeKind.Acquire, writer, time.Minute)[0])
	require.EqualValues(t, scripttest.Done, b.Run(readKind.Release, holding("client1:x:1", 0, 0, 0, 0), time.Minute)[0])
	require.Equal(t, "free | |", b.Look())
	require.EqualValues(t, scripttest.Done, b.Run(writeKind.Acquire, writer, time.Minute)[0])
}
