package numbered

import (
	"context"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest/runner"
)

// counting is a minimal numbered script.
var counting = NewScript("counting", `
function operations.add(_, n)
  local value = text(KEYS[1])
  if value == other_type then
    return other_type
  end
  if value and not tonumber(value) then
    return other_value
  end
  return redis.call('INCRBY', KEYS[1], n)
end
`, `
function operations.sum(_, a, b, c)
  return a + b + c
end
`)

// fixture runs commands directly, one attempt at a time.
type fixture struct {
	t      *testing.T
	rdb    *redis.Client
	key    string
	runner *script.Runner
}

func newFixture(t *testing.T) *fixture {
	rdb := redistest.For(t).Client(t)
	return &fixture{t: t, rdb: rdb, key: t.Name(), runner: runner.New(rdb)}
}

const (
	recordTTLMillis = 3_600_000
	inTime          = 600_000 // ms until a deadline that no test reaches
)

// command builds a call whose operations have their deadline in endsIn ms.
func (b *fixture) command(number int, endsIn int64, operations ...[]any) script.Call {
	argv := []any{number, recordTTLMillis}
	end := b.rdb.Time(b.t.Context()).Val().UnixMilli() + endsIn
	for _, o := range operations {
		argv = append(append(argv, end, len(o)-1), o...)
	}
	return script.NewCall(counting, []string{b.key, b.key + ":record"}, argv...)
}

func (b *fixture) run(c script.Call) (number int64, results string) {
	b.t.Helper()
	before := b.rdb.Time(b.t.Context()).Val().UnixMilli()
	reply := b.runner.Once(context.Background(), c)
	require.NoError(b.t, reply.Err)
	rec, ok := parseRecord(reply.Val)
	require.True(b.t, ok, reply.Val)
	require.GreaterOrEqual(b.t, rec.now, before)
	require.LessOrEqual(b.t, rec.now, b.rdb.Time(b.t.Context()).Val().UnixMilli())
	return int64(rec.seq), rec.results
}

func (b *fixture) value() string { return b.rdb.Get(b.t.Context(), b.key).Val() }

// After each command, it and all earlier ones are sent again. Nothing runs twice, and every duplicate gets the
// results of the latest command.
func TestDuplicatesDoNotRunAgain(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	var sent []script.Call
	for i, c := range []struct {
		name       string
		endsIn     int64
		operations [][]any
		answers    string
		value      string
	}{
		{"one operation", inTime, [][]any{{"add", 1}}, "1", "1"},
		{"several", inTime, [][]any{{"add", 10}, {"sum", 1, 2, 3}, {"add", -1}}, "11 6 10", "10"},
		{"too late", -1, [][]any{{"add", 100}}, "late", "10"},
		{"in time again", inTime, [][]any{{"add", 9007199254740000}}, "9007199254740010", "9007199254740010"},
	} {
		sent = append(sent, b.command(i+1, c.endsIn, c.operations...))
		for j, s := range slices.Backward(sent) { // newest first
			for range 2 {
				number, results := b.run(s)
				require.EqualValues(t, i+1, number)
				require.Equal(t, c.answers, results, c.name)
				require.Equal(t, c.value, b.value(), "after %q a duplicate of command %d changed it", c.name, j+1)
			}
		}
		ttl := b.rdb.PTTL(t.Context(), b.key+":record").Val()
		require.Greater(t, ttl, recordTTLMillis*time.Millisecond/2)
	}
}

// A late operation never runs, even if the server's clock is then set back.
func TestLateIsRecorded(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	late, same := b.command(1, -1, []any{"add", 1}), b.command(1, inTime, []any{"add", 1})
	for _, c := range []script.Call{late, same} {
		number, results := b.run(c)
		require.EqualValues(t, 1, number)
		require.Equal(t, "late", results)
	}
	require.Empty(t, b.value())
}

// A client that doesn't know the server's time gets it, and nothing is written.
func TestCommandWithoutDeadlineOnlyReturnsTheTime(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	number, results := b.run(script.NewCall(counting, []string{b.key, b.key + ":record"}, 1, recordTTLMillis, 0, 1, "add", 1))
	require.Zero(t, number)
	require.Empty(t, results)
	require.Zero(t, b.rdb.Exists(t.Context(), b.key, b.key+":record").Val())
}

// A wrong type or value is recorded as a result, so a duplicate doesn't run after the key is deleted.
func TestWrongTypeAndValueAreRecorded(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	require.NoError(t, b.rdb.Set(t.Context(), b.key, "x", 0).Err())
	c := b.command(1, inTime, []any{"add", 1})
	_, results := b.run(c)
	require.Equal(t, Result{Word: OtherValue}, parseResult(results))
	require.NoError(t, b.rdb.Del(t.Context(), b.key).Err())
	b.run(c)
	require.Empty(t, b.value())

	require.NoError(t, b.rdb.RPush(t.Context(), b.key, "x").Err())
	_, results = b.run(b.command(2, inTime, []any{"add", 1}))
	require.Equal(t, Result{Word: OtherType}, parseResult(results))
}

// A record is deleted only if it belongs to the given command.
func TestForgetDeletesOnlyTheLastCommandsRecord(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	b.run(b.command(7, inTime, []any{"add", 1}))
	for _, c := range []struct{ number, removed int }{{6, 0}, {70, 0}, {7, 1}, {7, 0}} {
		reply := b.runner.Once(t.Context(), script.NewCall(forgetScript, []string{b.key + ":record"}, c.number))
		require.NoError(t, reply.Err)
		require.EqualValues(t, c.removed, reply.Int(), c.number)
	}
}

// As strings, 9 would come after 10.
func TestSequenceNumbersAreComparedAsNumbers(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	for _, step := range []struct{ sent, recorded int }{{9, 9}, {10, 10}, {9, 10}} {
		number, _ := b.run(b.command(step.sent, inTime, []any{"sum", 1, 2, 3}))
		require.EqualValues(t, step.recorded, number, "after command %d", step.sent)
	}
}

// The probe for maxmemory neither creates a record nor replaces one.
func TestFailedCommandLeavesTheRecordUnchanged(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	for i, want := range []string{"", "1 6"} {
		require.Error(t, b.runner.Once(t.Context(), b.command(i+1, inTime, []any{"add", "x"})).Err)
		require.Equal(t, want, b.rdb.Get(t.Context(), b.key+":record").Val())
		b.run(b.command(i+1, inTime, []any{"sum", 1, 2, 3}))
	}
}

// WAIT covers only writes, so a command must write even if its operations don't.
func TestCommandsAndDuplicatesAlwaysWrite(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	changes := func() string {
		return b.rdb.InfoMap(t.Context(), "persistence").Item("Persistence", "rdb_changes_since_last_save")
	}
	for _, number := range []int{1, 1, 2, 1} {
		before := changes()
		b.run(b.command(number, inTime, []any{"sum", 1, 2, 3}))
		require.NotEqual(t, before, changes(), "command %d", number)
	}
}

func TestIntegersAreFormattedExactly(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	for i, n := range []int64{
		1 - 1<<53, -1, 0, 9, 10, 1e9 - 1, 1e9, 1 << 31, 1_800_000_000_007,
		4_503_598_999_999_999, 1 << 52, 1<<52 + 1, 9_007_198_999_999_999, 1<<53 - 1,
	} {
		_, result := b.run(b.command(i+1, inTime, []any{"sum", n, 0, 0}))
		require.Equal(t, strconv.FormatInt(n, 10), result)
	}
}
