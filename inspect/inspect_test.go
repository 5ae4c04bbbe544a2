package inspect_test

import (
	"context"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// Holder IDs in Redisson's format.
const (
	javaClient = "2f1e7a60-5a8f-4c1d-9a53-0d3d2c2b1a00"
	java1      = javaClient + ":1"
	java62     = javaClient + ":62"
	java63     = javaClient + ":63"
)

// do runs commands, splitting each at spaces.
func do(t testing.TB, rdb redis.Cmdable, commands ...string) {
	t.Helper()
	for _, c := range commands {
		var args []any
		for word := range strings.FieldsSeq(c) {
			args = append(args, word)
		}
		cmd := redis.NewCmd(t.Context(), args...)
		require.NoError(t, rdb.(interface {
			Process(context.Context, redis.Cmder) error
		}).Process(t.Context(), cmd), c)
	}
}

// The cases are the keys that Redisson 4.7.0 wrote in the golden records.
func TestInspectReadsRedisson(t *testing.T) {
	t.Parallel()
	rdb := redistest.For(t).Client(t)
	c := clienttest.Connect(t)
	now, err := rdb.Time(t.Context()).Result()
	require.NoError(t, err)
	in := func(d time.Duration) string { return strconv.FormatInt(now.Add(d).UnixMilli(), 10) }
	id := func(b byte) string { return strings.Repeat(string(rune(b)), 16) }
	hex := func(b byte) string { return fmt.Sprintf("%x", id(b)) }
	grant := func(b byte, n byte) string { return "\x10" + id(b) + string([]byte{n, 0, 0, 0}) }
	for name, tc := range map[string]struct {
		keys    []string // @ is the name
		zset    map[string]float64
		zkey    string
		kind    holdfast.Kind
		summary string // the result of String, after the name
		check   func(i holdfast.Info)
	}{
		"free": {kind: holdfast.KindFree, summary: "free", check: func(i holdfast.Info) {
			require.Equal(t, "none", i.Type)
			require.Zero(t, i.TTL)
		}},
		"lock": {
			keys: []string{"hset @ " + java1 + " 2", "pexpire @ 7200000"},
			kind: holdfast.KindLock, summary: "lock, held by " + java1 + " (2 times), expires in 2h0m0s",
			check: func(i holdfast.Info) {
				require.Equal(t, []holdfast.Holder{{Owner: java1, Count: 2, TTL: i.TTL}}, i.Holders)
				require.InDelta(t, 2*time.Hour, i.TTL, float64(redistest.Hang))
			},
		},
		"lock without expiry": {
			keys: []string{"hset @ ghost:1 1"},
			kind: holdfast.KindLock, summary: "lock, held by ghost:1, without expiry",
			check: func(i holdfast.Info) { require.Equal(t, time.Duration(-1), i.TTL) },
		},
		"fenced lock": {
			keys: []string{"hset @ " + java1 + " 1", "pexpire @ 7200000", "set redisson_lock_token:{@} 7"},
			kind: holdfast.KindFencedLock, summary: "fenced lock, held by " + java1 + ", token 7, expires in 2h0m0s",
			check: func(i holdfast.Info) { require.Equal(t, int64(7), i.Token) },
		},
		"fenced lock, free": {
			keys: []string{"set redisson_lock_token:{@} 7"},
			kind: holdfast.KindFencedLock, summary: "fenced lock, free, token 7",
			check: func(i holdfast.Info) { require.False(t, i.Held()) },
		},
		"fair lock": {
			keys: []string{
				"hset @ " + java1 + " 1", "pexpire @ 7200000",
				"rpush redisson_lock_queue:{@} " + java62 + " " + java63 + " go:1 go:2",
				"zadd redisson_lock_timeout:{@} " + in(5*time.Minute) + " " + java62 + " " + in(-time.Minute) + " " + java63 + " " + in(time.Hour) + " go:1",
				"zadd {@}:holdfast:alive " + in(time.Hour) + " go:1 " + in(-time.Second) + " go:2",
			},
			kind: holdfast.KindFairLock, summary: "fair lock, held by " + java1 + ", 4 waiting, expires in 2h0m0s",
			check: func(i holdfast.Info) {
				require.Equal(t, 4, i.QueueLen)
				require.Equal(t, []holdfast.Waiter{
					{Owner: java62, Until: time.UnixMilli(now.Add(5 * time.Minute).UnixMilli()), Alive: true},
					{Owner: java63, Until: time.UnixMilli(now.Add(-time.Minute).UnixMilli()), Alive: false},
					{Owner: "go:1", Until: time.UnixMilli(now.Add(time.Hour).UnixMilli()), Alive: true},
					{Owner: "go:2", Alive: false},
				}, i.Queue)
			},
		},
		"fair lock, nobody in": {
			keys: []string{"rpush redisson_lock_queue:{@} " + java62, "zadd redisson_lock_timeout:{@} " + in(time.Hour) + " " + java62},
			kind: holdfast.KindFairLock, summary: "fair lock, free, 1 waiting",
		},
		"readers": {
			keys: []string{
				"hset @ mode read " + java1 + " 2 " + java62 + " 1 " + java63 + " 1", "pexpire @ 7200000",
				"set {@}:" + java1 + ":rwlock_timeout:1 1 px 7200000", "set {@}:" + java1 + ":rwlock_timeout:2 1 px 21600000",
				"set {@}:" + java62 + ":rwlock_timeout:1 1 px 3600000",
				"zadd {@}:holdfast:writers " + in(time.Hour) + " go:1", "zadd {@}:holdfast:readers " + in(time.Hour) + " go:2",
			},
			kind: holdfast.KindRWLock, summary: "read-write lock, 4 read holds, 2 waiting, expires in 2h0m0s",
			check: func(i holdfast.Info) {
				require.Equal(t, "read", i.Mode)
				require.Equal(t, 3, i.HolderCount)
				require.Equal(t, holdfast.Holder{Owner: java1, Count: 2, Mode: "read", TTL: i.Holders[0].TTL}, i.Holders[0])
				require.Greater(t, i.Holders[0].TTL, 4*time.Hour, "the longest of its holds counts")
				require.InDelta(t, time.Hour, i.Holders[1].TTL, float64(redistest.Hang))
				require.Zero(t, i.Holders[2].TTL, "its time is over")
				require.Equal(t, "go:1", i.Writers[0].Owner)
				require.True(t, i.Writers[0].Alive)
				require.Equal(t, "go:2", i.Readers[0].Owner)
			},
		},
		"waiters whose heartbeats are in another order": {
			keys: []string{
				"hset @ mode write " + java1 + ":write 1", "pexpire @ 7200000",
				"zadd {@}:holdfast:writers " + in(2*time.Hour) + " go:1 " + in(time.Hour) + " go:2",
				"zadd {@}:holdfast:readers " + in(2*time.Hour) + " go:3 " + in(time.Hour) + " go:4",
			},
			kind: holdfast.KindRWLock, summary: "read-write lock, written by " + java1 + ", 4 waiting, expires in 2h0m0s",
			check: func(i holdfast.Info) {
				require.Equal(t, "go:1", i.Writers[0].Owner)
				require.Equal(t, "go:3", i.Readers[0].Owner)
			},
		},
		"writer that reads": {
			keys: []string{"hset @ mode write " + java1 + " 1 " + java1 + ":write 2", "pexpire @ 14400000", "set {@}:" + java1 + ":rwlock_timeout:1 1 px 7200000"},
			kind: holdfast.KindRWLock, summary: "read-write lock, written by " + java1 + " (2 times), who reads too, expires in 4h0m0s",
			check: func(i holdfast.Info) {
				require.Equal(t, []string{"write", "read"}, []string{i.Holders[0].Mode, i.Holders[1].Mode})
				require.Equal(t, java1, i.Holders[0].Owner)
				require.Equal(t, int64(2), i.Holders[0].Count)
			},
		},
		"semaphore, owing":    {keys: []string{"set @ -14"}, kind: holdfast.KindSemaphore, summary: "semaphore, -14 free"},
		"semaphore or latch":  {keys: []string{"set @ 3"}, kind: holdfast.KindCounter, summary: "counter, 3"},
		"latch that was open": {keys: []string{"set @ 2", "set @:holdfast:{@}:opened 1"}, kind: holdfast.KindLatch, summary: "latch, 2"},
		"expirable semaphore": {
			keys: []string{"set @ 2"}, zkey: "{@}:timeout",
			zset: map[string]float64{id('a'): 922337203685477, id('b'): float64(now.Add(time.Hour).UnixMilli()), id('c'): float64(now.Add(-time.Minute).UnixMilli())},
			kind: holdfast.KindExpirable, summary: "expirable semaphore, 3 free, 2 permits in use",
			check: func(i holdfast.Info) {
				require.Equal(t, []holdfast.HeldPermit{{ID: hex('b'), Expires: time.UnixMilli(now.Add(time.Hour).UnixMilli())}, {ID: hex('a')}}, i.Permits)
				require.True(t, i.Held())
			},
		},
		"rate limiter": {
			keys: []string{"hset @ rate 5 interval 1800000 keepAliveTime 0 type 0", "set {@}:value 1"}, zkey: "{@}:permits",
			zset: map[string]float64{grant('a', 2): float64(now.UnixMilli()), grant('b', 1): float64(now.Add(-time.Hour).UnixMilli())},
			kind: holdfast.KindRateLimiter, summary: "rate limiter, 5 per 30m0s, 2 left",
			check: func(i holdfast.Info) {
				require.Equal(t, &holdfast.Rate{Permits: 5, Interval: 30 * time.Minute, Available: 2}, i.Rate)
			},
		},
		"rate limiter, unused":     {keys: []string{"hset @ rate 5 interval 10000 keepAliveTime 0 type 0"}, kind: holdfast.KindRateLimiter, summary: "rate limiter, 5 per 10s, 5 left"},
		"rate limiter, per client": {keys: []string{"hset @ rate 3 interval 10000 keepAliveTime 0 type 1"}, kind: holdfast.KindRateLimiter, summary: "rate limiter, 3 per 10s and client"},

		"a text":        {keys: []string{"set @ hello"}, kind: holdfast.KindUnknown, summary: "unknown, a Redis string"},
		"a long number": {keys: []string{"set @ 123456789012345678901234567890"}, kind: holdfast.KindUnknown, summary: "unknown, a Redis string"},
		"a list":        {keys: []string{"rpush @ 1"}, kind: holdfast.KindUnknown, summary: "unknown, a Redis list"},
		"a set":         {keys: []string{"sadd @ 1"}, kind: holdfast.KindUnknown, summary: "unknown, a Redis set"},
		"a sorted set":  {keys: []string{"zadd @ 1 1"}, kind: holdfast.KindUnknown, summary: "unknown, a Redis zset"},
		"a stream":      {keys: []string{"xadd @ * a 1"}, kind: holdfast.KindUnknown, summary: "unknown, a Redis stream"},
		"a hash":        {keys: []string{"hset @ a 1 b 2"}, kind: holdfast.KindUnknown, summary: "unknown, a Redis hash"},
		"a short hash":  {keys: []string{"hset @ name Ada"}, kind: holdfast.KindUnknown, summary: "unknown, a Redis hash"},
		"helpers of another type": {
			keys: []string{
				"hset @ " + java1 + " 1", "rpush redisson_lock_token:{@} 1", "set redisson_lock_queue:{@} 1", "set redisson_lock_timeout:{@} 1",
				"set redisson_lock_alive:{@} 1", "set {@}:holdfast:alive 1", "set {@}:holdfast:writers 1", "set {@}:timeout 1", "rpush {@}:value 1", "set {@}:permits 1",
			},
			kind: holdfast.KindLock, summary: "lock, held by " + java1 + ", without expiry",
		},
	} {
		t.Run(name, func(t *testing.T) {
			key := strings.NewReplacer(" ", "-", ",", "").Replace(t.Name())
			for _, k := range tc.keys {
				do(t, rdb, strings.ReplaceAll(k, "@", key))
			}
			for member, score := range tc.zset {
				require.NoError(t, rdb.ZAdd(t.Context(), strings.ReplaceAll(tc.zkey, "@", key), redis.Z{Score: score, Member: member}).Err())
			}
			i, err := c.Inspect(t.Context(), key)
			require.NoError(t, err)
			require.Equal(t, tc.kind, i.Kind)
			require.Equal(t, key, i.Name)
			require.Equal(t, fmt.Sprintf("%q: %s", key, tc.summary), roundTTL(i).String())
			require.False(t, i.At.Before(now.Truncate(time.Millisecond)) || i.At.After(rdb.Time(t.Context()).Val()), "read at %v", i.At)
			if tc.check != nil {
				tc.check(i)
			}
			var back map[string]any
			text, err := json.Marshal(i)
			require.NoError(t, err)
			require.NoError(t, json.Unmarshal(text, &back))
			require.Equal(t, []any{key, string(tc.kind), i.Held()}, []any{back["name"], back["kind"], back["held"]})
		})
	}
}

// roundTTL rounds away the time that the test has taken.
func roundTTL(i holdfast.Info) holdfast.Info {
	if i.TTL > 0 {
		i.TTL = i.TTL.Round(time.Hour)
	}
	return i
}

// Inspect reports holdfast's own locks in one round trip.
func TestInspectReadsOwnLocks(t *testing.T) {
	t.Parallel()
	rdb := redistest.For(t).Client(t, clienttest.NoTimeouts)
	var sent redistest.CommandCounter
	rdb.AddHook(&sent)
	c := clienttest.New(t, rdb)
	h, err := c.Lock(t.Name()).Lock(t.Context())
	require.NoError(t, err)
	_, err = c.Inspect(t.Context(), t.Name()) // loads the script
	require.NoError(t, err)
	waiter := make(chan error, 1)
	theirs := clienttest.Connect(t).Lock(t.Name())
	go func() { waiter <- theirs.Do(t.Context(), func(context.Context) error { return nil }) }()
	redistest.Eventually(t, func() bool {
		channel := "redisson_lock__channel:{" + t.Name() + "}"
		return rdb.PubSubNumSub(t.Context(), channel).Val()[channel] > 0
	}, "somebody waits")

	sent.Reset()
	i, err := c.Inspect(t.Context(), t.Name())
	require.NoError(t, err)
	require.Equal(t, int64(1), sent.Count("evalsha", "eval"), "apart from reading the reports")
	require.Equal(t, holdfast.KindLock, i.Kind)
	require.Equal(t, []holdfast.Holder{{Owner: h.Owner(), Count: 1, TTL: i.TTL}}, i.Holders)
	require.Equal(t, int64(1), i.Listeners)
	require.NoError(t, h.Unlock(t.Context()))
	require.NoError(t, redistest.Receive(t, waiter, "the waiter gets the lock"))

	// A waiter distinguishes a latch from a semaphore.
	latch := c.Latch(t.Name() + "-latch")
	_, err = latch.TrySetCount(t.Context(), 2)
	require.NoError(t, err)
	i, err = c.Inspect(t.Context(), latch.Name())
	require.NoError(t, err)
	require.Equal(t, holdfast.KindCounter, i.Kind)
	opened := make(chan error, 1)
	go func() { opened <- latch.Await(t.Context()) }()
	redistest.Eventually(t, func() bool {
		i, err := c.Inspect(t.Context(), latch.Name())
		return err == nil && i.Kind == holdfast.KindLatch && i.Value == 2
	}, "it is reported as a latch")
	require.NoError(t, latch.CountDown(t.Context()))
	require.NoError(t, latch.CountDown(t.Context()))
	require.NoError(t, redistest.Receive(t, opened, "the latch opens"))
}

func TestInspectRejectsBadCalls(t *testing.T) {
	t.Parallel()
	c := clienttest.Connect(t)
	for _, name := range []string{"", "a}", "{", strings.Repeat("x", 1<<20)} {
		_, err := c.Inspect(t.Context(), name)
		require.ErrorIs(t, err, holdfast.ErrInvalid)
	}
	_, err := c.Inspect(nil, t.Name()) //nolint:staticcheck // a mistake that users make
	require.ErrorIs(t, err, holdfast.ErrInvalid)
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	_, err = c.Inspect(ended, t.Name())
	require.ErrorIs(t, err, context.Canceled)

	require.NoError(t, c.Close())
	_, err = c.Inspect(t.Context(), t.Name())
	require.ErrorIs(t, err, holdfast.ErrClosed)
	for _, err := range c.Locks(t.Context(), "*") {
		require.ErrorIs(t, err, holdfast.ErrClosed)
	}
}

// Inspect doesn't read the contents of a large unrelated hash.
func TestInspectSkipsHugeValues(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	rdb := redistest.For(t).Client(t, clienttest.NoTimeouts)
	pipe := rdb.Pipeline()
	for i := range 30_000 {
		pipe.HSet(t.Context(), t.Name(), "field-"+strconv.Itoa(i), 1)
		pipe.HSet(t.Context(), t.Name()+"-readers", "c:"+strconv.Itoa(i), 1)
		pipe.RPush(t.Context(), "redisson_lock_queue:{"+t.Name()+"-fair}", "c:"+strconv.Itoa(i))
	}
	pipe.HSet(t.Context(), t.Name()+"-readers", "mode", "read")
	pipe.HSet(t.Context(), t.Name()+"-fair", java1, 1)
	_, err := pipe.Exec(t.Context())
	require.NoError(t, err)
	c := clienttest.Connect(t)
	i, err := c.Inspect(t.Context(), t.Name())
	require.NoError(t, err)
	require.Equal(t, holdfast.KindUnknown, i.Kind)
	i, err = c.Inspect(t.Context(), t.Name()+"-readers")
	require.NoError(t, err)
	require.Equal(t, holdfast.KindRWLock, i.Kind)
	require.Equal(t, 30_000, i.HolderCount)
	i, err = c.Inspect(t.Context(), t.Name()+"-fair")
	require.NoError(t, err)
	require.Equal(t, 30_000, i.QueueLen)
	require.Len(t, i.Queue, 1000)
}

// Names that aren't valid UTF-8 are escaped in String and JSON, and can be recovered.
func TestInspectEscapesBinaryNames(t *testing.T) {
	t.Parallel()
	rdb := redistest.For(t).Client(t)
	c := clienttest.Connect(t)
	name := t.Name() + "\x00\xff\n\x1b[31m\""
	owner := "c:\xfe\n1"
	require.NoError(t, rdb.HSet(t.Context(), name, owner, 1).Err())
	found := 0
	for i, err := range c.Locks(t.Context(), t.Name()+"*") {
		require.NoError(t, err)
		found++
		require.Equal(t, name, i.Name)
		require.Equal(t, owner, i.Holders[0].Owner)
		require.True(t, utf8.ValidString(i.String()))
		require.NotContains(t, i.String(), "\n")
		require.NotContains(t, i.String(), "\x1b")
		text, err := json.Marshal(i)
		require.NoError(t, err)
		var back struct {
			Name       string
			NameBase64 []byte
			Holders    []struct{ Owner string }
		}
		require.NoError(t, json.Unmarshal(text, &back))
		require.Equal(t, name, string(back.NameBase64))
		require.Contains(t, back.Name, `\xff`)
		require.Equal(t, `c:\xfe\n1`, back.Holders[0].Owner)
	}
	require.Equal(t, 1, found)
}
