package job

import (
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest/runner"
)

// fixture runs the scripts on the keys "lock" and "record".
type fixture struct {
	t   *testing.T
	rdb *redis.Client
}

// newFixture stores a holder, and a record that lasts an hour. Either is left out if it is empty.
func newFixture(t *testing.T, holder, record string) fixture {
	rdb := redistest.For(t).Client(t)
	require.NoError(t, rdb.FlushAll(t.Context()).Err())
	if holder != "" {
		require.NoError(t, rdb.HSet(t.Context(), "lock", holder, 1).Err())
	}
	if record != "" {
		require.NoError(t, rdb.Set(t.Context(), "record", record, time.Hour).Err())
	}
	return fixture{t, rdb}
}

func (f fixture) run(s *script.Script, args ...any) script.Reply {
	f.t.Helper()
	reply := runner.New(f.rdb).Once(f.t.Context(), script.NewCall(s, []string{"lock", "record"}, args...))
	require.NoError(f.t, reply.Err)
	return reply
}

func (f fixture) now() time.Time {
	f.t.Helper()
	now, err := f.rdb.Time(f.t.Context()).Result()
	require.NoError(f.t, err)
	return now
}

// requireServerTime requires that micros is what the server's clock showed at some point since before.
func (f fixture) requireServerTime(before time.Time, micros int64) {
	f.t.Helper()
	require.GreaterOrEqual(f.t, micros, before.UnixMicro())
	require.LessOrEqual(f.t, micros, f.now().UnixMicro())
}

// record returns the record and its TTL in whole hours, or zero values if there is none.
func (f fixture) record() (string, time.Duration) {
	f.t.Helper()
	values, err := f.rdb.MGet(f.t.Context(), "record").Result()
	require.NoError(f.t, err)
	ttl, err := f.rdb.PTTL(f.t.Context(), "record").Result()
	require.NoError(f.t, err)
	text, _ := values[0].(string)
	return text, ttl.Round(time.Hour)
}

func TestOnlyTheHolderWritesAndOnlyALaterVersion(t *testing.T) {
	t.Parallel()
	redistest.For(t) // one server for all subtests
	const keep = 5 * time.Hour
	for name, c := range map[string]struct {
		holder, stored string
		version, reply int
		isWritten      bool
		ttl            time.Duration
	}{
		"first version":              {"me", "", 1, 1, true, keep},
		"next version":               {"me", "7 1 old", 2, 1, true, keep},
		"next version is longer":     {"me", "7 9 old", 10, 1, true, keep},
		"same version":               {"me", "7 2 old", 2, 1, false, keep},
		"earlier version":            {"me", "7 3 old", 2, 1, false, keep},
		"earlier version is shorter": {"me", "7 10 old", 9, 1, false, keep},
		"lock of another holder":     {"other", "7 1 old", 2, 0, false, time.Hour},
		"free lock":                  {"", "7 1 old", 2, 0, false, time.Hour},
		"free lock and no record":    {"", "", 1, 0, false, 0},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t, c.holder, c.stored)
			write := func() string {
				require.EqualValues(t, c.reply, f.run(writeScript, "me", c.version, "new", keep.Milliseconds(), 0).Int())
				text, ttl := f.record()
				require.Equal(t, c.ttl, ttl)
				return text
			}
			before := f.now()
			text := write()
			require.Equal(t, text, write(), "after a duplicate")
			if !c.isWritten {
				require.Equal(t, c.stored, text)
				return
			}
			stamp, rest, _ := strings.Cut(text, " ")
			require.Equal(t, strconv.Itoa(c.version)+" new", rest)
			micros, err := strconv.ParseInt(stamp, 10, 64)
			require.NoError(t, err)
			f.requireServerTime(before, micros)
		})
	}
}

func TestReadRefusesOnlyAHolderThatLostTheLock(t *testing.T) {
	t.Parallel()
	redistest.For(t) // one server for all subtests
	for name, c := range map[string]struct {
		holder, stored, caller string
		isRefused              bool
	}{
		"no record":              {"", "", "", false},
		"caller without a hold":  {"other", "7 1 old", "", false},
		"holder":                 {"me", "7 1 old", "me", false},
		"lock of another holder": {"other", "7 1 old", "me", true},
		"free lock":              {"", "7 1 old", "me", true},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t, c.holder, c.stored)
			for range 2 {
				before := f.now()
				parts := f.run(readScript, c.caller).Val.([]any)
				if c.isRefused {
					require.Empty(t, parts)
					continue
				}
				require.Len(t, parts, 2)
				f.requireServerTime(before, parts[0].(int64))
				require.Equal(t, c.stored, parts[1])
			}
		})
	}
}
