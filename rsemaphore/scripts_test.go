package rsemaphore

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest/copies"
)

// bench runs operations on a semaphore, each with its duplicates.
type bench struct {
	*copies.Bench
	t       *testing.T
	rdb     *redis.Client
	key     string
	channel string
}

func newBench(t *testing.T, ops *script.Script, state func(*bench) string) *bench {
	b := &bench{t: t, rdb: redistest.For(t).Client(t), key: t.Name()}
	b.channel = "redisson_sc:{" + b.key + "}"
	require.NoError(t, b.rdb.Del(t.Context(), b.key, b.key+":record", permitsKey(b.key)).Err())
	var more []string
	if ops == permitsScript {
		more = []string{permitsKey(b.key)}
	}
	b.Bench = copies.New(t, b.rdb, func() string { return state(b) }, ops, b.key, more...)
	return b
}

// state is the number of free permits, and the time to live in minutes, rounded to tens.
func (b *bench) state() string {
	b.t.Helper()
	ctx := context.Background()
	v, err := b.rdb.Get(ctx, b.key).Result()
	if errors.Is(err, redis.Nil) {
		return "none"
	}
	require.NoError(b.t, err)
	if ttl := b.rdb.PTTL(ctx, b.key).Val(); ttl > 0 {
		v += " " + ttl.Round(10*time.Minute).String()
	}
	return v
}

const (
	channel = "redisson_sc:{scripts}"
	minute  = 60_000 // ms
)

// lifecycle is a sequence of operations on one semaphore.
var lifecycle = []struct {
	name      string
	do        string
	argv      []any
	wantReply string
	state     string
}{
	{"acquire of nothing", "acquire", []any{1}, "2", "none"},
	{"release of nothing", "add", []any{1, channel, 1}, "0", "none"},
	{"set", "set", []any{3, channel, 0}, "1", "3"},
	{"set again", "set", []any{9, channel, 0}, "0", "3"},
	{"acquire 2", "acquire", []any{2}, "1", "1"},
	{"acquire 2, refused", "acquire", []any{2}, "11", "1"},
	{"acquire 1", "acquire", []any{1}, "1", "0"},
	{"set at 0", "set", []any{5, channel, 0}, "0", "0"},
	{"release 1", "add", []any{1, channel, 0}, "1", "1"},
	{"acquire it", "acquire", []any{1}, "1", "0"},
	{"take away", "add", []any{-4, channel, 0}, "1", "-4"},
	{"acquire below 0", "acquire", []any{1}, "-4", "-4"},
	{"release 2", "add", []any{2, channel, 1}, "1", "-2"},
	{"drain below 0", "drain", nil, "-2", "0"},
	{"expire", "expire", []any{60 * minute}, "1", "0 1h0m0s"},
	{"add 7", "add", []any{7, channel, 0}, "1", "7 1h0m0s"},
	{"drain", "drain", nil, "1:7", "0 1h0m0s"},
	{"drain nothing", "drain", nil, "0", "0 1h0m0s"},
	{"too many", "add", []any{int64(maxPermits) + 1, channel, 0}, "3", "0 1h0m0s"},
	{"delete", "delete", nil, "1", "none"},
	{"delete nothing", "delete", nil, "0", "none"},
	{"expire nothing", "expire", []any{60 * minute}, "0", "none"},
	{"set for a while", "set", []any{2, channel, 30 * minute}, "1", "2 30m0s"},
	{"acquire 2 of them", "acquire", []any{2}, "1", "0 30m0s"},
	{"release 2 of them", "add", []any{2, channel, 0}, "1", "2 30m0s"},
	{"nearly all that fit", "add", []any{int64(maxPermits) - 3, channel, 0}, "1", "9007199254740990 30m0s"},
	{"the last that fits", "add", []any{1, channel, 0}, "1", "9007199254740991 30m0s"},
	{"one too many", "add", []any{1, channel, 0}, "3", "9007199254740991 30m0s"},
	{"acquire all but one", "acquire", []any{int64(maxPermits) - 1}, "1", "1 30m0s"},
	{"give them back", "add", []any{int64(maxPermits) - 1, channel, 0}, "1", "9007199254740991 30m0s"},
	{"drain them all", "drain", nil, "1:9007199254740991", "0 30m0s"},
	{"add 11", "add", []any{11, channel, 0}, "1", "11 30m0s"},
	{"two requests for 2", "acquire", []any{2, 2}, "1", "7 30m0s"},
	{"two of five requests for 3", "acquire", []any{3, 5}, "2/11", "1 30m0s"},
	{"none of five requests for 3", "acquire", []any{3, 5}, "11", "1 30m0s"},
}

// Duplicates of a request do not change the number of permits, whenever they arrive.
func TestDuplicateRequestsChangeNothing(t *testing.T) {
	t.Parallel()
	b := newBench(t, semaphoreScript, (*bench).state)
	for _, s := range lifecycle {
		require.Equal(t, s.wantReply, b.Run(s.do, s.argv...), s.name)
		require.Equal(t, s.state, b.state(), s.name)
	}
}

// Every operation rejects a value that is not a number of permits, and leaves it unchanged.
func TestOtherValuesAreLeftAlone(t *testing.T) {
	t.Parallel()
	dump := func(b *bench) string { return b.rdb.Dump(context.Background(), b.key).Val() }
	refuses := func(code string, put func(*bench) error) {
		t.Helper()
		b := newBench(t, semaphoreScript, dump)
		require.NoError(t, put(b))
		was := dump(b)
		for _, s := range lifecycle {
			if s.name == s.do || s.do == "acquire" && s.name == "acquire 1" || s.name == "release 1" { // each operation once
				require.Equal(t, code, b.Run(s.do, s.argv...), s.name)
				require.Equal(t, was, dump(b), s.name)
			}
		}
	}
	for _, value := range []string{`{"json": 1}`, "", " 5", "5 ", "05", "-0", "+5", "0x10", "1e3", "1.5", "nan", "inf", "9007199254740992", "-9007199254740992", "99999999999999999999999"} {
		refuses("value", func(b *bench) error { return b.rdb.Set(t.Context(), b.key, value, 0).Err() })
	}
	refuses("type", func(b *bench) error { return b.rdb.RPush(t.Context(), b.key, "x").Err() })
	refuses("type", func(b *bench) error { return b.rdb.HSet(t.Context(), b.key, "owner", 1).Err() })
}
