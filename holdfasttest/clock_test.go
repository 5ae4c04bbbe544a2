package holdfasttest

import (
	"fmt"
	"math/rand/v2"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/rlimiter"
)

func TestCommandsDoNotSweepManyKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewServer(t)
		c := s.Client()
		require.NoError(t, s.Redis().Set(t.Context(), "witness", "", time.Hour).Err())
		for i := range 20 {
			time.Sleep(time.Millisecond)
			l := c.RateLimiter("user:" + strconv.Itoa(i))
			require.NoError(t, l.SetRate(t.Context(), rlimiter.Overall, 1, time.Minute))
			require.NoError(t, l.TryAcquire(t.Context(), 1))
		}
		require.Equal(t, time.Hour, s.mini.TTL("witness"), "a sweep has reached an unrelated key")
		require.Equal(t, time.Hour-20*time.Millisecond, s.Redis().PTTL(t.Context(), "witness").Val())
	})
}

// Random commands, alone and in scripts that don't declare their keys, get the same replies as from a server that is
// swept before each command.
func TestExpiryIsExact(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const step = time.Millisecond / 4
		r, lazy, swept := rand.New(rand.NewPCG(1, 1)), NewServer(t), NewServer(t)
		for i := range 2000 {
			key, other, ms := fmt.Sprint("k", r.IntN(3)), fmt.Sprint("k", r.IntN(3)), 1+r.IntN(10)
			commands := [][]any{
				{"SET", key, i, "PX", ms},
				{"SET", key, i, "NX", "PX", ms},
				{"SET", key, i, "KEEPTTL"},
				{"PEXPIRE", key, ms, "GT"},
				{"PEXPIREAT", key, time.Now().UnixMilli() + int64(ms)},
				{"PTTL", key},
				{"PERSIST", key},
				{"INCR", key},
				{"MGET", key, other},
				{"RENAME", key, other},
				{"DBSIZE"},
				{"KEYS", "*"},
				{"SCAN", 0},
				{"MOVE", key, r.IntN(2)},
				{"SELECT", r.IntN(2)},
			}
			cmd := commands[r.IntN(len(commands))]
			if r.IntN(8) == 0 {
				cmd = append([]any{"EVAL", `return {redis.call('PTTL', 'k0'), redis.call(unpack(ARGV)), redis.call('PTTL', 'k1')}`, 0}, cmd...)
			}
			time.Sleep(time.Duration(r.IntN(4)) * step)
			swept.clock.withKeys(func() {})
			require.Equal(t, swept.Redis().Do(t.Context(), cmd...).String(), lazy.Redis().Do(t.Context(), cmd...).String())
		}
	})
}

func TestAgingDoesNotAbortAWatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, rdb := t.Context(), NewServer(t).Redis()
		require.NoError(t, rdb.Set(ctx, "k", 1, time.Minute).Err())
		require.NoError(t, rdb.Watch(ctx, func(tx *redis.Tx) error {
			time.Sleep(time.Second)
			require.Equal(t, 59*time.Second, tx.PTTL(ctx, "k").Val())
			_, err := tx.TxPipelined(ctx, func(p redis.Pipeliner) error { return p.Incr(ctx, "k").Err() })
			return err
		}, "k"))
	})
}

func TestTTLInATransactionCountsFromItsEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, rdb := t.Context(), NewServer(t).Redis()
		time.Sleep(time.Second)
		_, err := rdb.TxPipelined(ctx, func(p redis.Pipeliner) error { return p.Set(ctx, "k", 1, time.Minute).Err() })
		require.NoError(t, err)
		require.Equal(t, time.Minute, rdb.PTTL(ctx, "k").Val())
	})
}

func TestFieldsExpire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, rdb := t.Context(), NewServer(t).Redis()
		require.NoError(t, rdb.HSet(ctx, "k", "short", 1, "lasting", 1).Err())
		time.Sleep(time.Minute)
		require.NoError(t, rdb.HExpire(ctx, "k", time.Second, "short").Err())
		time.Sleep(time.Second - time.Nanosecond)
		require.EqualValues(t, 2, rdb.HLen(ctx, "k").Val())
		time.Sleep(time.Nanosecond)
		require.EqualValues(t, 1, rdb.HLen(ctx, "k").Val())
	})
}

func TestBlockedCommandDoesNotInterruptAScript(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, rdb := t.Context(), NewServer(t).Redis()
		popped := make(chan error)
		go func() { popped <- rdb.BLPop(ctx, time.Minute, "list").Err() }()
		time.Sleep(time.Second)
		n, err := rdb.Eval(ctx, `for i = 1, 1000 do redis.call('RPUSH', 'list', i) end return redis.call('LLEN', 'list')`, nil).Int()
		require.NoError(t, err)
		require.NoError(t, <-popped)
		require.Equal(t, 1000, n)
	})
}

func TestScriptRunsInATransaction(t *testing.T) {
	pipe := NewServer(t).Redis().TxPipeline()
	reply := pipe.Eval(t.Context(), `return #redis.call('TIME')`, nil)
	_, err := pipe.Exec(t.Context())
	require.NoError(t, err)
	require.EqualValues(t, 2, reply.Val())
}

func BenchmarkThousandLimiters(b *testing.B) {
	for b.Loop() {
		c := New(b)
		for i := range 1000 {
			l := c.RateLimiter("user:" + strconv.Itoa(i))
			require.NoError(b, l.SetRate(b.Context(), rlimiter.Overall, 1, time.Minute))
			require.NoError(b, l.TryAcquire(b.Context(), 1))
		}
	}
}
