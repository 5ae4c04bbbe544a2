package rlock

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/engine/lock"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest/runner"
	"github.com/holdfast-go/holdfast/internal/testkit/scripttest"
)

// The leases differ by more than a test takes, so a TTL shows which command set it.
const (
	m30, m60, m90, m120 = 30 * time.Minute, time.Hour, 90 * time.Minute, 2 * time.Hour

	free = scripttest.Free
)

// newBench returns a test bench for the scripts of exclusive locks.
func newBench(t *testing.T) *scripttest.Scripts {
	b := scripttest.NewScripts(t, redistest.For(t).Client(t))
	b.Look = func() string {
		for holder, count := range b.Redis.HGetAll(t.Context(), b.Key).Val() { // one
			return fmt.Sprintf("%s#%s=%v", holder, count, b.TTL(b.Key))
		}
		return free
	}
	return b
}

// requireServerTime requires that got lies between before and the server's current time, all in Unix milliseconds.
func requireServerTime(b *scripttest.Scripts, before, got int64) {
	b.T.Helper()
	require.GreaterOrEqual(b.T, got, before)
	require.LessOrEqual(b.T, got, b.Now().UnixMilli())
}

// as returns the arguments with which a client acquires, updates or releases a lock.
func as(holder string, count int, lease time.Duration) lock.Args {
	return lock.Args{HolderID: holder, Writes: count, Lease: lease}
}

// transfer returns the arguments that move a lock from one holder ID to another.
func transfer(from, to string, lease time.Duration) lock.Args {
	return lock.Args{HolderID: from, ToHolderID: to, Lease: lease}
}

// resume returns the arguments that move a lock from a handle's holder ID to a client's.
func resume(from, to string, lease time.Duration) lock.Args {
	return transfer(from, to, lease)
}

func force(holders ...string) lock.Args { return lock.Args{Holders: holders} }

// Clients a and b use one lock. Delayed duplicates of their requests never remove the holder or shorten
// its lease.
func TestDelayedScriptsKeepTheHolder(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	const gone, done, taken, old = scripttest.Gone, scripttest.Done, scripttest.Taken, scripttest.Old
	k := plainKind
	b := newBench(t)
	b.Takes("a acquires", k.Acquire, as("a:x:1", 1, m30), done, done, "a:x:1#1=30m0s")
	b.Takes("b finds it busy", k.Acquire, as("b:y:1", 1, m120), taken, taken, "a:x:1#1=30m0s")
	b.Does("b releases without holding", k.Release, as("b:y:1", 0, 0), gone, gone, "a:x:1#1=30m0s")
	b.Does("b updates without holding", k.Update, as("b:y:1", 1, m120), gone, gone, "a:x:1#1=30m0s")
	b.Does("a re-enters", k.Update, as("a:x:1", 2, m60), done, done, "a:x:1#2=1h0m0s")
	b.Does("a releases one", k.Update, as("a:x:1", 1, m30), done, done, "a:x:1#1=1h0m0s")
	b.Takes("a acquires with a new ID", k.Acquire, as("a:z:2", 1, m90), done, done, "a:z:2#1=1h30m0s")
	b.Does("a releases", k.Release, as("a:z:2", 0, 0), done, gone, free)
	b.Takes("b acquires", k.Acquire, as("b:y:2", 1, m60), done, done, "b:y:2#1=1h0m0s")
	b.Does("b detaches", k.Transfer, transfer("b:y:2", "h:detached:0", m90), done, done, "h:detached:0#1=1h30m0s")
	b.Does("a resumes", k.Transfer, resume("h:detached:0", "a:x:3", m30), done, done, "a:x:3#1=1h30m0s")
	b.Does("b can't resume", k.Transfer, resume("h:detached:0", "b:y:3", m120), gone, gone, "a:x:3#1=1h30m0s")
	again := resume("h:detached:0", "a:x:4", m30)
	again.FirstSeq = 4
	b.Does("a can't resume twice, though it holds the lock", k.Transfer, again, gone, gone, "a:x:3#1=1h30m0s")
	b.Does("b forces a out", k.ForceRelease, force("a:x:3"), done, gone, free)
	b.Takes("a acquires again", k.Acquire, as("a:x:5", 1, m120), done, done, "a:x:5#1=2h0m0s")
	b.Does("a releases an earlier ID", k.Release, as("a:x:6", 0, 0), done, gone, free)
	b.Takes("a acquires last", k.Acquire, as("a:x:7", 1, m30), done, done, "a:x:7#1=30m0s")
}

// As strings, 9 would come after 10.
func TestSequenceNumbersAreComparedAsNumbers(t *testing.T) {
	t.Parallel()
	for name, k := range map[string]*lock.Kind{"plain": plainKind, "fenced": fencedKind, "fair": fairKind(time.Minute)} {
		b := newBench(t)
		b.Run(k.Acquire, as("a:x:9", 1, m30), m120)
		b.Run(k.Acquire, as("a:x:10", 1, m60), m120)
		require.Equal(t, "a:x:10#1=1h0m0s", b.Look(), "%s: after a later acquire", name)
		b.Run(k.Acquire, as("a:x:9", 1, m30), m120)
		require.Equal(t, "a:x:10#1=1h0m0s", b.Look(), "%s: after an earlier acquire", name)
		b.Run(k.Release, as("a:x:9", 0, 0), m120)
		require.Equal(t, "a:x:10#1=1h0m0s", b.Look(), "%s: after an earlier release", name)
	}
}

// A delayed acquire may find the lock free. It then holds the lock only until its deadline, however long
// the lease is. The client's next command replaces or releases it.
func TestDelayedAcquireExpiresAtItsDeadline(t *testing.T) {
	t.Parallel()
	for name, next := range map[string]func(b *scripttest.Scripts) []int64{
		"acquire": func(b *scripttest.Scripts) []int64 { return b.Run(plainKind.Acquire, as("a:z:2", 1, m30), m60) },
		"release": func(b *scripttest.Scripts) []int64 { return b.Run(plainKind.Release, as("a:z:2", 0, 0), m60) },
	} {
		b := newBench(t)
		before := b.Now().UnixMilli()
		reply := b.Run(plainKind.Acquire, as("a:x:1", 1, m120), m30)
		require.EqualValues(t, scripttest.Done, reply[0])
		requireServerTime(b, before, reply[1])
		require.Equal(t, "a:x:1#1=30m0s", b.Look())
		require.EqualValues(t, scripttest.Taken, b.Run(plainKind.Acquire, as("b:y:1", 1, m30), m60)[0])
		require.EqualValues(t, scripttest.Done, next(b)[0], name)
		require.NotContains(t, b.Look(), "a:x:1", name)
	}
}

// If a client's estimate of the server's clock is missing or wrong, a script returns the time and writes nothing.
func TestExpiredRequestsReturnTheServerTime(t *testing.T) {
	t.Parallel()
	for name, make := range map[string]func(lock.Args) script.Call{
		"acquire": plainKind.Acquire, "update": plainKind.Update, "force": plainKind.ForceRelease, "transfer": plainKind.Transfer,
		"acquire_fenced": fencedKind.Acquire, "raise_token": raiseToken(5), "delete_token": deleteToken,
	} {
		b := newBench(t)
		b.Run(plainKind.Acquire, as("a:x:1", 1, m30), m60)
		before, state := b.Now().UnixMilli(), as("a:x:1", 7, m90)
		state.ToHolderID, state.Holders = "a:x:2", []string{"a:x:1"}
		reply := b.Run(make, state, -100*365*24*time.Hour)
		require.EqualValues(t, scripttest.Late, reply[0], name)
		requireServerTime(b, before, reply[1])
		require.Equal(t, "a:x:1#1=30m0s", b.Look(), name)
	}
}

// A replica may not have the holder yet.
func TestReplicaDoesNotSayThatAForcedHolderIsGone(t *testing.T) {
	t.Parallel()
	replica := redistest.Start(t).StartReplica(t).Client(t)
	for name, kind := range map[string]*lock.Kind{"plain": plainKind, "fair": fairKind(m30), "fenced": fencedKind, "strings": stringsKind} {
		state := force("a:x:1")
		state.Key, state.Channel, state.Deadline = "n", "channel", time.Now().Add(m60).UnixMilli()
		require.ErrorContains(t, runner.New(replica).Once(t.Context(), kind.ForceRelease(state)).Err, "READONLY", name)
	}
}

// A hash with several fields belongs to another primitive, even if one field looks like a holder ID.
func TestForeignHashesAreLeftAlone(t *testing.T) {
	t.Parallel()
	b := newBench(t)
	require.NoError(t, b.Redis.HSet(t.Context(), b.Key, "a:x:1", 1, "mode", "read").Err())
	for name, c := range map[string]struct {
		make func(lock.Args) script.Call
		code int64
	}{
		"acquire": {plainKind.Acquire, scripttest.Foreign}, "acquire_fenced": {fencedKind.Acquire, scripttest.Foreign},
		"release": {plainKind.Release, scripttest.Gone}, "update": {plainKind.Update, scripttest.Gone},
		"transfer": {plainKind.Transfer, scripttest.Gone}, "force": {plainKind.ForceRelease, scripttest.Gone},
	} {
		state := as("a:x:2", 2, m30)
		state.ToHolderID, state.Holders = "a:x:3", []string{"a:x:1"}
		require.Equal(t, c.code, b.Run(c.make, state, m60)[0], name)
		require.Equal(t, map[string]string{"a:x:1": "1", "mode": "read"}, b.Redis.HGetAll(t.Context(), b.Key).Val(), name)
		require.Equal(t, time.Duration(-1), b.Redis.PTTL(t.Context(), b.Key).Val(), name)
	}
}

// Redisson's holder IDs always count as those of another client, whatever their numbers are.
func TestRedissonHoldersCountAsOtherClients(t *testing.T) {
	t.Parallel()
	b := newBench(t)
	for _, java := range []string{"java:57", "a1:57"} {
		b.Clear()
		require.NoError(t, b.Redis.HSet(t.Context(), b.Key, java, 1).Err())
		reply := b.Run(plainKind.Acquire, as("a:x:99", 1, m30), m60)
		require.Equal(t, []int64{scripttest.Taken, -1}, []int64{reply[0], reply[2]}, "it has no expiry")
		require.EqualValues(t, scripttest.Gone, b.Run(plainKind.Release, as("a:x:99", 0, 0), m60)[0])
		require.EqualValues(t, scripttest.Done, b.Run(plainKind.ForceRelease, force(java), m60)[0])
		require.Equal(t, free, b.Look())
	}
}

// A renewal extends only the locks that the given holder IDs hold.
func TestRenewTouchesOnlyTheHolders(t *testing.T) {
	t.Parallel()
	b := newBench(t)
	ctx := t.Context()
	short, long, foreign, list, none := b.Key+"1", b.Key+"2", b.Key+"3", b.Key+"4", b.Key+"5"
	hset := func(key, holder string, ttl time.Duration) {
		require.NoError(t, b.Redis.HSet(ctx, key, holder, 2).Err())
		require.NoError(t, b.Redis.PExpire(ctx, key, ttl).Err())
	}
	hset(short, "a:x:1", m30)
	hset(long, "a:x:1", 2*m120)
	hset(foreign, "a:x:2", m30)
	require.NoError(t, b.Redis.RPush(ctx, list, "x").Err())
	for range 2 {
		holders := []string{"a:x:1", "a:x:1", "a:x:1", "a:x:1", "a:x:1"}
		reply := runner.New(b.Redis).Once(ctx, plainKind.Renewal.Call([]string{short, long, foreign, list, none}, holders, m90))
		require.NoError(t, reply.Err)
		require.Equal(t, []any{int64(1), int64(1), int64(0), int64(0), int64(0)}, reply.Val)
		require.Greater(t, b.Redis.PTTL(ctx, short).Val(), m60)
		require.Greater(t, b.Redis.PTTL(ctx, long).Val(), m120, "a renewal never shortens")
		require.LessOrEqual(t, b.Redis.PTTL(ctx, foreign).Val(), m30)
		require.Equal(t, time.Duration(-1), b.Redis.PTTL(ctx, list).Val())
		require.Zero(t, b.Redis.Exists(ctx, none).Val())
	}
}

func TestRenewSucceedsAtMaxmemory(t *testing.T) {
	t.Parallel()
	b := newBench(t)
	b.Run(plainKind.Acquire, as("a:x:1", 1, m30), m120)
	require.NoError(t, b.Redis.ConfigSet(t.Context(), "maxmemory", "1").Err())
	require.ErrorContains(t, b.Redis.Incr(t.Context(), "other").Err(), "OOM")
	call := plainKind.Renewal.Call([]string{b.Key + "lost", b.Key}, []string{"a:x:1", "a:x:1"}, m90)
	reply := runner.New(b.Redis).Once(t.Context(), call)
	require.NoError(t, reply.Err)
	require.Equal(t, []any{int64(0), int64(1)}, reply.Val)
	require.Equal(t, "a:x:1#1=1h30m0s", b.Look())
}

// The names are those that Redisson 4.7.0 and 3.52.0 use.
func TestChannelAndTokenKeyMatchRedisson(t *testing.T) {
	for name, want := range map[string]string{
		"wire-n":    "redisson_lock__channel:{wire-n}",
		"wire{y}-z": "redisson_lock__channel:wire{y}-z",
	} {
		require.Equal(t, want, channel(name))
		require.Equal(t, strings.Replace(want, "lock__channel", "lock_token", 1), tokenKey(name))
	}
}

// Command names are string literals, so that a service that scans a script before running it
// (redisson #5596) finds them. Everything that a script accesses is passed in KEYS and ARGV.
func TestScriptsNameTheirCommands(t *testing.T) {
	for _, s := range []*script.Script{
		acquireScript, acquireFencedScript, updateScript, releaseScript, forceScript, transferScript, renewScript, raiseTokenScript,
		deleteTokenScript, acquireFairScript, releaseFairScript, forceFairScript, dequeueScript,
	} {
		require.NotEmpty(t, s.Name())
		require.NotRegexp(t, `redis\.p?call\(\s*[^'\s]`, s.Source(), s.Name())
	}
}
