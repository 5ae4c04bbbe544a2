package rsemaphore

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/engine/wait"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest/runner"
)

// letter returns an ID that is easy to read.
func letter(c byte) string { return strings.Repeat(string(c), 16) }

// used describes the permits in use: the letter of each ID with its TTL in minutes, rounded to tens, and "!"
// after those that have expired.
func (b *bench) used() string {
	b.t.Helper()
	ctx := context.Background()
	zs, err := b.rdb.ZRangeWithScores(ctx, permitsKey(b.key), 0, -1).Result()
	require.NoError(b.t, err)
	now := b.rdb.Time(ctx).Val()
	var out []string
	for _, z := range zs {
		left := time.UnixMilli(int64(z.Score)).Sub(now)
		text := fmt.Sprintf("%c%d", z.Member.(string)[0], left.Round(10*time.Minute)/time.Minute)
		if left <= 0 {
			text = fmt.Sprintf("%c!", z.Member.(string)[0])
		}
		out = append(out, text)
	}
	slices.Sort(out)
	return fmt.Sprint(b.state(), " ", out)
}

// Duplicates of a request do not change the permits, whenever they arrive.
func TestDuplicatePermitRequestsChangeNothing(t *testing.T) {
	t.Parallel()
	a, b, c, d, e := letter('a'), letter('b'), letter('c'), letter('d'), letter('e')
	const m30, m60, m90 = 30 * minute, 60 * minute, 90 * minute
	bench := newBench(t, permitsScript, (*bench).used)
	for _, s := range []struct {
		name      string
		do        string
		argv      []any
		wantReply string // "" for a reply that contains a time
		state     string
	}{
		{"a asks for nothing", "acquire", []any{0, 1, m30, channel, a}, "2", "none []"},
		{"set", "set", []any{3, channel, 0}, "1", "3 []"},
		{"a enters", "acquire", []any{0, 1, m30, channel, a}, "1", "2 [a30]"},
		{"b and c enter", "acquire", []any{0, 2, m60, channel, b, c}, "1", "0 [a30 b60 c60]"},
		{"d is refused", "acquire", []any{0, 1, m60, channel, d}, "", "0 [a30 b60 c60]"},
		{"d and a unknown one can't leave", "release", []any{channel, 1, a, d}, "-2", "0 [a30 b60 c60]"},
		{"those leave who are there", "release", []any{channel, 0, b, d}, "2", "1 [a30 c60]"},
		{"b is missing", "missing", []any{a, b, c}, "2", "1 [a30 c60]"},
		{"a and c are there", "missing", []any{a, c}, "0", "1 [a30 c60]"},
		{"d enters as the first of two", "acquire", []any{0, 2, m60, channel, d}, "", "1 [a30 c60]"},
		{"a extends", "extend", []any{a, m90, channel}, "1", "1 [a90 c60]"},
		{"a doesn't shorten", "extend", []any{a, m30, channel}, "1", "1 [a90 c60]"},
		{"b extends what it hasn't", "extend", []any{b, m30, channel}, "0", "1 [a90 c60]"},
		{"five in all", "total", []any{5, channel}, "1", "3 [a90 c60]"},
		{"one in all", "total", []any{1, channel}, "1", "-1 [a90 c60]"},
		{"three more", "add", []any{3, channel, 0}, "1", "2 [a90 c60]"},
		{"d enters, and e is to follow", "acquire", []any{0, 2, m30, channel, d}, "1", "1 [a90 c60 d30]"},
		{"e follows", "acquire", []any{0, 1, m30, channel, e}, "1", "0 [a90 c60 d30 e30]"},
		{"c passes it to b", "resume", []any{c, letter('B'), m30}, "", "0 [B60 a90 d30 e30]"},
		{"d passes it on for longer", "resume", []any{d, letter('D'), m90}, "", "0 [B60 D90 a90 e30]"},
		{"that is undone", "restore", []any{letter('D'), d, time.Now().UnixMilli() + m30, channel}, "", "0 [B60 a90 d30 e30]"},
		{"c can't pass it twice", "resume", []any{c, letter('C'), m30}, "0", "0 [B60 a90 d30 e30]"},
		{"d leaves", "release", []any{channel, 1, d}, "2", "1 [B60 a90 e30]"},
		{"it all goes in an hour", "expire", []any{60 * minute}, "1", "1 1h0m0s [B60 a90 e30]"},
		{"a, b and e leave", "release", []any{channel, 1, a, letter('B'), e}, "6", "4 1h0m0s []"},
		{"f enters", "acquire", []any{0, 1, m90, channel, letter('f')}, "1", "3 1h0m0s [f90]"},
		{"deleted", "delete", nil, "1", "none []"},
		{"f leaves nothing", "release", []any{channel, 1, letter('f')}, "-1", "none []"},
	} {
		code := bench.Run(s.do, s.argv...)
		if s.wantReply != "" {
			require.Equal(t, s.wantReply, code, s.name)
		}
		require.Equal(t, s.state, bench.used(), s.name)
	}
}

// The first operation after an expiry frees the permit, once, and publishes that.
func TestFirstOperationCollectsExpiredPermits(t *testing.T) {
	t.Parallel()
	redistest.For(t)
	for _, c := range []struct {
		name      string
		do        string
		argv      []any // CH is the channel
		wantReply string
		state     string
		published string
	}{
		{"acquire", "acquire", []any{0, 2, 30 * minute, "CH", letter('x'), letter('y')}, "1", "1 [c60 x30 y30]", "1"},
		{"acquire of all", "acquire", []any{0, 3, 30 * minute, "CH", letter('x'), letter('y'), letter('z')}, "1", "0 [c60 x30 y30 z30]", ""},
		{"refused acquire", "acquire", []any{0, 4, 30 * minute, "CH", letter('w'), letter('x'), letter('y'), letter('z')}, "", "3 [c60]", "3"},
		{"release", "release", []any{"CH", 1, letter('c')}, "2", "4 []", "4"},
		{"release of an expired one", "release", []any{"CH", 1, letter('a')}, "-1", "3 [c60]", "3"},
		{"extend", "extend", []any{letter('c'), 90 * minute, "CH"}, "1", "3 [c90]", "3"},
		{"extend of an expired one", "extend", []any{letter('a'), 90 * minute, "CH"}, "0", "3 [c60]", "3"},
		{"set", "total", []any{4, "CH"}, "1", "3 [c60]", "4"},
	} {
		t.Run(c.name, func(t *testing.T) {
			ctx := t.Context()
			b := newBench(t, permitsScript, (*bench).used)
			for i := range c.argv {
				if c.argv[i] == "CH" {
					c.argv[i] = b.channel
				}
			}
			sub := b.rdb.Subscribe(ctx, b.channel)
			defer func() { require.NoError(t, sub.Close()) }()
			_, err := sub.Receive(ctx)
			require.NoError(t, err)
			now := b.rdb.Time(ctx).Val().UnixMilli()
			require.NoError(t, b.rdb.Set(ctx, b.key, 1, 0).Err())
			for who, at := range map[byte]int64{'a': now - 1, 'b': now, 'c': now + 60*minute} {
				require.NoError(t, b.rdb.Do(ctx, "ZADD", permitsKey(b.key), at, letter(who)).Err())
			}

			code := b.Run(c.do, c.argv...)
			if c.wantReply != "" {
				require.Equal(t, c.wantReply, code)
			}
			require.Equal(t, c.state, b.used())
			if c.published != "" {
				ctx, cancel := context.WithTimeout(ctx, redistest.Hang)
				defer cancel()
				m, err := sub.ReceiveMessage(ctx)
				require.NoError(t, err)
				require.Equal(t, c.published, m.Payload)
			}
		})
	}
}

// A large number of expired permits is collected in chunks, but all count as free immediately.
func TestManyExpiredPermitsAreCollectedInChunks(t *testing.T) {
	t.Parallel()
	b := newBench(t, permitsScript, (*bench).state)
	require.NoError(t, b.rdb.Set(t.Context(), b.key, 0, 0).Err())
	pipe := b.rdb.Pipeline()
	for _, i := range newIDs(2500) {
		pipe.ZAdd(t.Context(), permitsKey(b.key), redis.Z{Score: 1, Member: string(i)})
	}
	_, err := pipe.Exec(t.Context())
	require.NoError(t, err)
	for i, want := range []string{"999 1501", "1998 502", "2497 3", "2496 4"} { // free and in the set, the expired included
		require.Equal(t, "1", b.Run("acquire", 0, 2499-i, 60*minute, b.channel, letter('a'+byte(i))))
		require.Equal(t, want, fmt.Sprint(b.state(), " ", b.rdb.ZCard(t.Context(), permitsKey(b.key)).Val()))
	}
}

// A busy reply says how many permits are free, and when there will be enough.
func TestBusyReplyReportsWhenEnoughExpire(t *testing.T) {
	t.Parallel()
	b := newBench(t, permitsScript, (*bench).used)
	require.NoError(t, b.rdb.Set(t.Context(), b.key, 4, 0).Err())
	for i, lease := range []int{50 * minute, 20 * minute, 80 * minute} {
		require.Equal(t, "1", b.Run("acquire", 0, 1, lease, channel, letter('a'+byte(i))))
	}
	for n, want := range map[int]time.Duration{2: 20 * time.Minute, 3: 50 * time.Minute, 4: 80 * time.Minute, 5: -1} {
		code, err := strconv.ParseInt(b.Run("acquire", 0, n, 1000, channel, letter('p')), 10, 64)
		require.NoError(t, err)
		out := parsePermitsBusy(code).Busy
		require.False(t, out.Granted)
		require.EqualValues(t, 1, out.Free)
		if want < 0 {
			require.Negative(t, out.TTL)
		} else {
			require.Equal(t, want, out.TTL.Round(10*time.Minute))
		}
	}
}

// A renewal changes only unexpired permits, and never shortens a lease. It succeeds at maxmemory.
func TestRenewTouchesOnlyLivePermits(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	b := newBench(t, permitsScript, (*bench).used)
	now := b.rdb.Time(ctx).Val().UnixMilli()
	key, list := b.key, b.key+":list"
	require.NoError(t, b.rdb.Del(ctx, permitsKey(key), permitsKey(list)).Err())
	require.NoError(t, b.rdb.RPush(ctx, permitsKey(list), "x").Err())
	for c, at := range map[byte]int64{'a': now + 10*minute, 'b': now + 90*minute, 'c': now - 1, 'n': 922337203685477} {
		require.NoError(t, b.rdb.Do(ctx, "ZADD", permitsKey(key), at, letter(c)).Err())
	}
	require.NoError(t, b.rdb.ConfigSet(ctx, "maxmemory", "1").Err())
	require.ErrorContains(t, b.rdb.Incr(ctx, "other").Err(), "OOM")
	hex := func(c byte) string { return id(letter(c)).String() }
	for range 2 {
		call := permitRenewal.Call([]string{key, key, key, key, key, list}, []string{hex('a'), hex('b'), hex('c'), hex('n'), hex('x'), hex('a')}, 30*time.Minute)
		r := runner.New(b.rdb).Once(ctx, call)
		require.NoError(t, r.Err)
		require.Equal(t, []any{int64(1), int64(1), int64(0), int64(1), int64(0), int64(0)}, r.Val)
		require.Contains(t, b.used(), "[a30 b90 c! n")
		require.EqualValues(t, 922337203685477, b.rdb.ZScore(ctx, permitsKey(key), letter('n')).Val())
	}
}

func TestOneOperationGrantsTheRequestsThatFit(t *testing.T) {
	t.Parallel()
	b := newBench(t, permitsScript, (*bench).used)
	require.NoError(t, b.rdb.Set(t.Context(), b.key, 5, 0).Err())
	args := []any{2, 60 * minute, channel}
	for _, c := range []byte("abcdef") {
		args = append(args, letter(c))
	}
	granted, refusal, _ := strings.Cut(b.Run("acquire", append([]any{0}, args...)...), "/")
	require.Equal(t, "2", granted)
	require.Equal(t, "1 [a60 b60 c60 d60]", b.used())
	code, err := strconv.ParseInt(refusal, 10, 64)
	require.NoError(t, err)
	require.Equal(t, wait.Outcome{TTL: time.Hour, Free: 1}, parsePermitsBusy(code).Busy)
}

// An expired permit cannot be released, even if there are too many to collect it first.
func TestReleaseOfOnePermitAmongExpiredOnes(t *testing.T) {
	t.Parallel()
	redistest.For(t)
	for _, c := range []struct {
		name         string
		expired, all int
		permit       byte
		reply, free  string
	}{
		{"live", 1000, 1, 'a', "2", "1001"},
		{"live, beside an uncollected one", 1001, 1, 'a', "2", "1001"},
		{"collected", 1000, 1, 'e', "-1", "1000"},
		{"uncollected", 1001, 1, 'e', "-1", "1000"},
		{"unknown", 1, 1, 'x', "-1", "1"},
		{"unknown and skipped", 1, 0, 'x', "0", "1"},
	} {
		t.Run(c.name, func(t *testing.T) {
			b := newBench(t, permitsScript, (*bench).state)
			permits := []redis.Z{{Score: 922337203685477, Member: letter('a')}, {Score: 2, Member: letter('e')}}
			for _, i := range newIDs(c.expired - 1) {
				permits = append(permits, redis.Z{Score: 1, Member: string(i)})
			}
			require.NoError(t, b.rdb.Set(t.Context(), b.key, 0, 0).Err())
			require.NoError(t, b.rdb.ZAdd(t.Context(), permitsKey(b.key), permits...).Err())
			require.Equal(t, c.reply, b.Run("release", channel, c.all, letter(c.permit)))
			require.Equal(t, c.free, b.state())
		})
	}
}
