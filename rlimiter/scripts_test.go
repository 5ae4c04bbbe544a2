package rlimiter

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/engine/core"
	"github.com/holdfast-go/holdfast/internal/engine/notify"
	"github.com/holdfast-go/holdfast/internal/engine/numbered"
	"github.com/holdfast-go/holdfast/internal/engine/wait"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest/copies"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest/runner"
)

// bench runs operations on a limiter, each with its duplicates.
type bench struct {
	*Limiter
	*copies.Bench
	t   *testing.T
	rdb *redis.Client
}

func newBench(t *testing.T) *bench {
	b := &bench{t: t, rdb: redistest.For(t).Client(t)}
	scripts := runner.New(b.rdb)
	name := t.Name()
	b.Limiter = NewLimiter(&core.Services{
		ClientID: "client-1",
		Notify:   &notify.Notifier{},
		Runner:   scripts,
		Numbered: numbered.New(numbered.Config{Runner: scripts}),
		MapName:  func(n string) string { return n },
	}, name)
	b.Bench = copies.New(t, b.rdb, b.state, limiterScript, name, b.windowKeys...)
	return b
}

const granted = numbered.Granted

func operation(do string, args ...any) numbered.Operation {
	return numbered.Operation{Verb: do, Args: script.ArgsOf(args...)}
}

func (b *bench) setRate(mode string, c Config) numbered.Operation {
	b.t.Helper()
	args, err := b.rateArgs(c.Kind, c.Rate, c.Interval, []RateOption{KeepAlive(c.KeepAlive)})
	require.NoError(b.t, err)
	return operation("rate", mode, args)
}

func (b *bench) run(s numbered.Operation) int64 {
	b.t.Helper()
	code, _, _ := strings.Cut(b.Run(s.Verb, s.Args), ":")
	n, err := strconv.ParseInt(code, 10, 64)
	require.NoError(b.t, err)
	return n
}

// acquire acquires permits. The time in a busy reply can differ between duplicates.
func (b *bench) acquire(n int64) int64 {
	b.t.Helper()
	return b.run(b.acquireOp(n, newMember(n)))
}

// free returns the number of available permits that the limiter reports.
func (b *bench) free() int64 {
	b.t.Helper()
	r := b.obj.Svc.Runner.Once(b.t.Context(), b.availableCall())
	require.NoError(b.t, r.Err)
	return r.Int()
}

// total returns the number of permits in the grants of a sorted set.
func (b *bench) total(i int) (n int64) {
	b.t.Helper()
	for _, m := range b.rdb.ZRange(context.Background(), b.windowKeys[i], 0, -1).Val() {
		n += permitsOf(m)
	}
	return n
}

// state describes everything that a duplicate could change: the rate, its TTL in tens of minutes, and
// for each window its value, number of grants and permits granted.
func (b *bench) state() string {
	b.t.Helper()
	ctx := context.Background()
	conf := b.rdb.HMGet(ctx, b.obj.RedisKey(), "rate", "type").Val()
	ttl := b.rdb.PTTL(ctx, b.obj.RedisKey()).Val()
	var s strings.Builder
	s.WriteString(fmt.Sprint(conf, ttl.Round(10*time.Minute)))
	for i := 0; i < 4; i += 2 {
		s.WriteString(fmt.Sprintf(" [%s %d %d]", b.rdb.Get(ctx, b.windowKeys[i]).Val(), b.rdb.ZCard(ctx, b.windowKeys[i+1]).Val(), b.total(i+1)))
	}
	return s.String()
}

// Duplicates of a request do not change the window, whenever they arrive.
func TestDuplicateRequestsChangeNothing(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	b := newBench(t)
	rate := func(mode string, k Kind, n int64, keep time.Duration) numbered.Operation {
		return b.setRate(mode, Config{Kind: k, Rate: n, Interval: time.Hour, KeepAlive: keep})
	}
	take := func(n int64) numbered.Operation { return b.acquireOp(n, newMember(n)) }
	const busy = -1 // with a time
	for _, s := range []struct {
		name  string
		step  numbered.Operation
		reply int64
		state string
	}{
		{"take without a rate", take(1), codeNoRate, "[<nil> <nil>] 0s [ 0 0] [ 0 0]"},
		{"give back without a rate", operation("release", 1), codeNoRate, "[<nil> <nil>] 0s [ 0 0] [ 0 0]"},
		{"update without a rate", rate("update", Overall, 9, 0), 0, "[<nil> <nil>] 0s [ 0 0] [ 0 0]"},
		{"try to set", rate("try", Overall, 5, 0), 1, "[5 0] 0s [ 0 0] [ 0 0]"},
		{"try to set again", rate("try", PerClient, 7, 0), 0, "[5 0] 0s [ 0 0] [ 0 0]"},
		{"take 2", take(2), granted, "[5 0] 0s [3 1 2] [ 0 0]"},
		{"take 4, too many", take(4), busy, "[5 0] 0s [3 1 2] [ 0 0]"},
		{"take 6, never", take(6), codeAboveRate, "[5 0] 0s [3 1 2] [ 0 0]"},
		{"take 3", take(3), granted, "[5 0] 0s [0 2 5] [ 0 0]"},
		{"take 1, too many", take(1), busy, "[5 0] 0s [0 2 5] [ 0 0]"},
		{"give 1 back, a part of a grant", operation("release", 1), 1, "[5 0] 0s [1 2 4] [ 0 0]"},
		{"give 3 back, a grant and a part", operation("release", 3), 1, "[5 0] 0s [4 1 1] [ 0 0]"},
		{"give back more than there is", operation("release", 9), 1, "[5 0] 0s [5 0 0] [ 0 0]"},
		{"take all", take(5), granted, "[5 0] 0s [0 1 5] [ 0 0]"},
		{"raise", rate("update", Overall, 8, 2*time.Hour), 1, "[8 0] 2h0m0s [3 1 5] [ 0 0]"},
		{"lower", rate("update", Overall, 4, 3*time.Hour), 1, "[4 0] 3h0m0s [-1 1 5] [ 0 0]"},
		{"take 1 after lowering", take(1), busy, "[4 0] 3h0m0s [-1 1 5] [ 0 0]"},
		{"per client", rate("set", PerClient, 3, 0), 1, "[3 1] 0s [-1 1 5] [ 0 0]"},
		{"take 1 per client", take(1), granted, "[3 1] 0s [-1 1 5] [2 1 1]"},
		{"expire", operation("expire", 3_600_000), 1, "[3 1] 1h0m0s [-1 1 5] [2 1 1]"},
		{"clear", rate("set", PerClient, 2, 0), 1, "[2 1] 1h0m0s [-1 1 5] [ 0 0]"},
		{"delete", operation("delete"), 1, "[<nil> <nil>] 0s [ 0 0] [ 0 0]"},
		{"delete nothing", operation("delete"), 0, "[<nil> <nil>] 0s [ 0 0] [ 0 0]"},
		{"set again", rate("try", Overall, 2, 0), 1, "[2 0] 0s [ 0 0] [ 0 0]"},
		{"take 1", take(1), granted, "[2 0] 0s [1 1 1] [ 0 0]"},
	} {
		reply := b.run(s.step)
		if s.reply == busy {
			require.InDelta(t, time.Hour.Milliseconds(), reply-codeBusyBase, 60000, s.name)
		} else {
			require.Equal(t, s.reply, reply, s.name)
		}
		require.Equal(t, s.state, b.state(), s.name)
	}
}

// A duplicate that arrives after its grant has left the window acquires nothing.
func TestDuplicateAfterTheIntervalAcquiresNothing(t *testing.T) {
	t.Parallel()
	b := newBench(t)
	b.run(b.setRate("try", Config{Rate: 3, Interval: 50 * time.Millisecond}))
	require.EqualValues(t, granted, b.acquire(3))
	redistest.Eventually(t, func() bool { return b.free() == 3 }, "the window doesn't empty")
	b.run(operation("delete")) // also replays every earlier request
	require.Zero(t, b.total(1))
}

// An undo removes its own grant and nothing else, even if the rate has changed or the grant was never made.
func TestUndoRemovesOnlyItsOwnGrant(t *testing.T) {
	t.Parallel()
	redistest.For(t)
	for _, ran := range []bool{false, true} {
		for _, kind := range []Kind{Overall, PerClient} {
			t.Run(fmt.Sprint("ran=", ran, "/", kind), func(t *testing.T) {
				b := newBench(t)
				b.run(b.setRate("try", Config{Kind: kind, Rate: 9, Interval: time.Hour}))
				require.EqualValues(t, granted, b.acquire(1))
				member, other := newMember(4), Config{Kind: 1 - kind, Rate: 5, Interval: time.Hour}
				want := b.state()
				if ran {
					require.EqualValues(t, granted, b.run(b.acquireOp(4, member)))
				}
				b.run(b.setRate("update", other))
				require.Equal(t, ran, b.run(operation("undo", member)) == 1)
				b.run(b.setRate("update", Config{Kind: kind, Rate: 9, Interval: time.Hour}))
				require.Equal(t, want, b.state())
			})
		}
	}
}

// The keys after each call match those recorded from Redisson 4.7.0 (chapter RateLimiter), including
// the expiry that keepAlive sets.
func TestWireLayout(t *testing.T) {
	t.Parallel()
	b := newBench(t)
	ctx, key := t.Context(), b.obj.RedisKey()
	require.Equal(t, "{"+key+"}:value", b.windowKeys[0])
	require.Equal(t, "{"+key+"}:permits", b.windowKeys[1])
	require.Equal(t, "{"+key+"}:value:client-1", b.windowKeys[2])
	require.Equal(t, "{"+key+"}:permits:client-1", b.windowKeys[3])

	b.run(b.setRate("try", Config{Rate: 5, Interval: 10 * time.Second}))
	require.Equal(t, map[string]string{"rate": "5", "interval": "10000", "keepAliveTime": "0", "type": "0"}, b.rdb.HGetAll(ctx, key).Val())

	before := b.rdb.Time(ctx).Val()
	require.EqualValues(t, granted, b.acquire(2))
	after := b.rdb.Time(ctx).Val()
	require.Equal(t, "3", b.rdb.Get(ctx, b.windowKeys[0]).Val())
	grants := b.rdb.ZRangeWithScores(ctx, b.windowKeys[1], 0, -1).Val()
	require.Len(t, grants, 1)
	m := grants[0].Member.(string)
	require.Len(t, m, 1+16+4)
	require.Equal(t, byte(16), m[0])
	require.Equal(t, "\x02\x00\x00\x00", m[17:])
	require.GreaterOrEqual(t, int64(grants[0].Score), before.UnixMilli())
	require.LessOrEqual(t, int64(grants[0].Score), after.UnixMilli())
	require.Equal(t, time.Duration(-1), b.rdb.PTTL(ctx, b.windowKeys[0]).Val())
	require.Equal(t, time.Duration(-1), b.rdb.PTTL(ctx, b.windowKeys[1]).Val())

	b.run(b.setRate("set", Config{Kind: PerClient, Rate: 3, Interval: 10 * time.Second, KeepAlive: time.Hour}))
	require.EqualValues(t, 1, b.rdb.Exists(ctx, b.windowKeys[1]).Val(), "the window of the other kind stays")
	require.InDelta(t, time.Hour, b.rdb.PTTL(ctx, key).Val(), float64(redistest.Hang))
	require.NoError(t, b.rdb.PExpire(ctx, key, 10*time.Minute).Err())
	require.EqualValues(t, granted, b.acquire(1))
	require.Equal(t, "2", b.rdb.Get(ctx, b.windowKeys[2]).Val())
	for _, k := range []string{key, b.windowKeys[2], b.windowKeys[3]} {
		require.InDelta(t, time.Hour, b.rdb.PTTL(ctx, k).Val(), float64(redistest.Hang), "used: it lives on")
	}
}

// Redisson releases permits by raising only the value, without limit, and can leave the value out of
// step with the rate. Neither may admit too many callers or block them forever.
func TestInconsistentValueIsRecounted(t *testing.T) {
	t.Parallel()
	b := newBench(t)
	ctx := t.Context()
	b.run(b.setRate("try", Config{Rate: 5, Interval: time.Hour}))
	for range 5 {
		require.EqualValues(t, granted, b.acquire(1))
	}
	for _, value := range []string{"3", "5", "100"} {
		require.NoError(t, b.rdb.Set(ctx, b.windowKeys[0], value, 0).Err())
		require.Zero(t, b.free(), "value %s", value)
		require.Greater(t, b.acquire(1), int64(codeBusyBase))
	}
	require.NoError(t, b.rdb.Del(ctx, b.windowKeys[0]).Err())
	require.Zero(t, b.free(), "a value that is gone isn't a full window")

	require.NoError(t, b.rdb.HSet(ctx, b.obj.RedisKey(), "rate", 20).Err())
	require.NoError(t, b.rdb.Set(ctx, b.windowKeys[0], 0, 0).Err())
	require.EqualValues(t, granted, b.acquire(10), "the grants don't account for so little")
}

// Command names are literals, and scripts touch only what KEYS and ARGV name. No client clock is used:
// every time argument is a duration.
func TestScriptsUseNoClientClock(t *testing.T) {
	for _, s := range []*script.Script{limiterScript, availableScript} {
		require.NotRegexp(t, `redis\.p?call\(\s*[^'\s]`, s.Source(), s.Name())
		require.Contains(t, s.Source(), "redis.call('TIME')")
	}
}

func TestOneOperationGrantsAndUndoesSeveralRequests(t *testing.T) {
	t.Parallel()
	b := newBench(t)
	b.run(b.setRate("try", Config{Rate: 10, Interval: time.Hour}))
	q, attempt := b.newAcquirer(), &wait.Attempt{Wanted: 3, Count: 5}
	op := q.Acquire(attempt)
	_, detail, _ := strings.Cut(b.Run(op.Verb, op.Args), ":")
	a, err := b.parseAnswer(numbered.Reply{Detail: detail})
	require.NoError(t, err)
	require.Equal(t, 3, a.granted)
	require.Equal(t, time.Hour, b.result(a, 3).Busy.TTL.Round(10*time.Minute))
	require.Len(t, Grants(t, b.Name()), 3)
	require.EqualValues(t, 1, b.free())

	require.EqualValues(t, 1, b.run(q.Undo(attempt, 1, 5)), "two of these were granted")
	require.Len(t, Grants(t, b.Name()), 1)
	require.EqualValues(t, 7, b.free())
}

func TestAllowDescribesTheWindowAfterItsGrants(t *testing.T) {
	t.Parallel()
	redistest.For(t)
	const rate = 2000
	for _, c := range []struct {
		name          string
		expired, live int // earlier grants of two permits; the live ones are half an hour old
		requests      int // of 500 permits
		remaining     string
		reset         time.Duration
	}{
		{"empty", 0, 0, 1, "1500", time.Hour},
		{"all have left", 300, 0, 1, "1500", time.Hour},
		{"some have left", 3, 2, 2, "996", 30 * time.Minute},
		{"too many to drop", 300, 2, 1, "1496", 30 * time.Minute},
		{"too many to count at once", 300, 250, 1, "901", 30 * time.Minute}, // 99 unread grants count as one permit each
		{"partly granted", 3, 2, 4, "496", 30 * time.Minute},
		{"refused", 3, 900, 1, "200", 30 * time.Minute},
	} {
		t.Run(c.name, func(t *testing.T) {
			b, ctx := newBench(t), t.Context()
			b.run(b.setRate("try", Config{Rate: rate, Interval: time.Hour}))
			now, pipe := b.rdb.Time(ctx).Val(), b.rdb.Pipeline()
			for age, n := range map[time.Duration]int{2 * time.Hour: c.expired, 30 * time.Minute: c.live} {
				for range n {
					pipe.ZAdd(ctx, b.windowKeys[1], redis.Z{Score: float64(now.Add(-age).UnixMilli()), Member: newMember(2)})
				}
			}
			pipe.Set(ctx, b.windowKeys[0], rate-2*(c.expired+c.live), 0)
			_, err := pipe.Exec(ctx)
			require.NoError(t, err)
			var members []byte
			for range c.requests {
				members = append(members, newMember(500)...)
			}

			details := strings.Split(b.Run("allow", 500, string(members)), ",")
			require.Len(t, details, 7)
			require.Equal(t, c.remaining, details[5])
			reset, err := time.ParseDuration(details[6] + "ms")
			require.NoError(t, err)
			require.Equal(t, c.reset, reset.Round(10*time.Minute))
		})
	}
}
