package rlock

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/lock"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/internal/testkit/scripttest"
)

// Leases differ by more than tests take, so that it shows who has set one.
const (
	s30, s60, s90, s120 = 30 * time.Second, time.Minute, 90 * time.Second, 2 * time.Minute

	free = scripttest.Free
)

// life is how long a key lives, so roughly that the same comes out for as long as a test runs.
func life(rdb *redis.Client, key string) time.Duration {
	return rdb.PTTL(context.Background(), key).Val().Round(10 * time.Second)
}

// newBench makes a bench for the scripts of exclusive locks.
func newBench(t *testing.T) *scripttest.Scripts {
	b := scripttest.NewScripts(t, server.Client(t))
	b.Look = func() string {
		for holder, count := range b.Redis.HGetAll(t.Context(), b.Key).Val() { // one
			return fmt.Sprintf("%s#%s=%v", holder, count, life(b.Redis, b.Key))
		}
		return free
	}
	return b
}

// as is how a client tells Redis that it has a lock, or wants to.
func as(holder string, count int, lease time.Duration) lock.Args {
	return lock.Args{HolderID: holder, Writes: count, Lease: lease}
}

// pass is a hold on its way from one holder to another.
func pass(from, to string, lease time.Duration) lock.Args {
	return lock.Args{HolderID: from, ToHolderID: to, Lease: lease}
}

// takingUp is pass in the other direction: to takes up what from, a handle, has.
func takingUp(from, to string, lease time.Duration) lock.Args {
	return pass(from, to, lease)
}

func force(holders ...string) lock.Args { return lock.Args{Holders: holders} }

// Clients a and b deal with one lock. Whatever copies of their requests come late: who has
// the lock keeps it, for as long as it had it.
func TestScriptsLeaveHoldersAloneWhenTheyComeLate(t *testing.T) {
	const gone, done, taken, old = scripttest.Gone, scripttest.Done, scripttest.Taken, scripttest.Old
	k := plainKind
	b := newBench(t)
	b.Takes("a takes it", k.Acquire, as("a:x:1", 1, s30), done, done, "a:x:1#1=30s")
	b.Takes("b is refused", k.Acquire, as("b:y:1", 1, s120), taken, taken, "a:x:1#1=30s")
	b.Does("b frees what it hasn't", k.Release, as("b:y:1", 0, 0), gone, gone, "a:x:1#1=30s")
	b.Does("b keeps what it hasn't", k.Update, as("b:y:1", 1, s120), gone, gone, "a:x:1#1=30s")
	b.Does("a enters again", k.Update, as("a:x:1", 2, s60), done, done, "a:x:1#2=1m0s")
	b.Does("a releases one", k.Update, as("a:x:1", 1, s30), done, done, "a:x:1#1=1m0s")
	b.Takes("a takes it anew", k.Acquire, as("a:z:2", 1, s90), done, done, "a:z:2#1=1m30s")
	b.Does("a frees it", k.Release, as("a:z:2", 0, 0), done, gone, free)
	b.Takes("b takes it", k.Acquire, as("b:y:2", 1, s60), done, done, "b:y:2#1=1m0s")
	b.Does("b detaches", k.Transfer, pass("b:y:2", "h:detached:0", s90), done, done, "h:detached:0#1=1m30s")
	b.Does("a takes it up", k.Transfer, takingUp("h:detached:0", "a:x:3", s30), done, done, "a:x:3#1=1m30s")
	b.Does("b can't take it up", k.Transfer, takingUp("h:detached:0", "b:y:3", s120), gone, gone, "a:x:3#1=1m30s")
	again := takingUp("h:detached:0", "a:x:4", s30)
	again.FirstSeq = 4
	b.Does("a can't take it up twice, though it holds the lock", k.Transfer, again, gone, gone, "a:x:3#1=1m30s")
	b.Does("b forces a out", k.ForceRelease, force("a:x:3"), done, gone, free)
	b.Takes("a takes it once more", k.Acquire, as("a:x:5", 1, s120), done, done, "a:x:5#1=2m0s")
	b.Does("a speaks for what it asked for before", k.Release, as("a:x:6", 0, 0), done, gone, free)
	b.Takes("a has the last word", k.Acquire, as("a:x:7", 1, s30), done, done, "a:x:7#1=30s")
}

// A copy of a take that comes late may find the lock free. It has it until the request's end,
// however long the lease; what its client does next speaks for it, too.
func TestLateTakeEndsWithItsRequest(t *testing.T) {
	for what, next := range map[string]func(b *scripttest.Scripts) []int64{
		"a take": func(b *scripttest.Scripts) []int64 { return b.Run(plainKind.Acquire, as("a:z:2", 1, s30), s60) },
		"a free": func(b *scripttest.Scripts) []int64 { return b.Run(plainKind.Release, as("a:z:2", 0, 0), s60) },
	} {
		b := newBench(t)
		answer := b.Run(plainKind.Acquire, as("a:x:1", 1, s120), s30)
		require.EqualValues(t, scripttest.Done, answer[0])
		require.WithinDuration(t, b.Now(), time.UnixMilli(answer[1]), 10*time.Second, "the caller is told the time, and so how much is left")
		require.Equal(t, "a:x:1#1=30s", b.Look())
		require.EqualValues(t, scripttest.Taken, b.Run(plainKind.Acquire, as("b:y:1", 1, s30), s60)[0])
		require.EqualValues(t, scripttest.Done, next(b)[0], what)
		require.NotContains(t, b.Look(), "a:x:1", what)
	}
}

// A client that doesn't know the server's clock yet, or has a wrong idea of it, is told the
// time, and nothing happens.
func TestRequestsWithoutTimeLearnIt(t *testing.T) {
	for name, make := range map[string]func(lock.Args) script.Call{
		"take": plainKind.Acquire, "keep": plainKind.Update, "force": plainKind.ForceRelease, "pass": plainKind.Transfer,
		"take_fenced": fencedKind.Acquire, "raise_token": raiseToken(5), "delete_token": deleteToken,
	} {
		b := newBench(t)
		b.Run(plainKind.Acquire, as("a:x:1", 1, s30), s60)
		before, state := b.Now(), as("a:x:1", 7, s90)
		state.ToHolderID, state.Holders = "a:x:2", []string{"a:x:1"}
		answer := b.Run(make, state, -time.Since(time.Time{})/2) // long ago
		require.EqualValues(t, scripttest.Late, answer[0], name)
		require.WithinRange(t, time.UnixMilli(answer[1]), before.Truncate(time.Millisecond), b.Now())
		require.Equal(t, "a:x:1#1=30s", b.Look(), name)
	}
}

// A hash with further fields is another primitive's, also if one of them looks like a holder.
func TestForeignHashesAreLeftAlone(t *testing.T) {
	b := newBench(t)
	require.NoError(t, b.Redis.HSet(t.Context(), b.Key, "a:x:1", 1, "mode", "read").Err())
	for name, c := range map[string]struct {
		make func(lock.Args) script.Call
		code int64
	}{
		"take": {plainKind.Acquire, scripttest.Foreign}, "take_fenced": {fencedKind.Acquire, scripttest.Foreign},
		"free": {plainKind.Release, scripttest.Gone}, "keep": {plainKind.Update, scripttest.Gone},
		"pass": {plainKind.Transfer, scripttest.Gone}, "force": {plainKind.ForceRelease, scripttest.Gone},
	} {
		state := as("a:x:2", 2, s30)
		state.ToHolderID, state.Holders = "a:x:3", []string{"a:x:1"}
		require.Equal(t, c.code, b.Run(c.make, state, s60)[0], name)
		require.Equal(t, map[string]string{"a:x:1": "1", "mode": "read"}, b.Redis.HGetAll(t.Context(), b.Key).Val(), name)
		require.Equal(t, time.Duration(-1), b.Redis.PTTL(t.Context(), b.Key).Val(), name)
	}
}

// Redisson's holders are other clients', whatever their numbers are.
func TestJavaHoldersAreOthers(t *testing.T) {
	b := newBench(t)
	for _, java := range []string{"java:57", "a1:57"} {
		b.Clear()
		require.NoError(t, b.Redis.HSet(t.Context(), b.Key, java, 1).Err())
		answer := b.Run(plainKind.Acquire, as("a:x:99", 1, s30), s60)
		require.Equal(t, []int64{scripttest.Taken, -1}, []int64{answer[0], answer[2]}, "it has no expiry")
		require.EqualValues(t, scripttest.Gone, b.Run(plainKind.Release, as("a:x:99", 0, 0), s60)[0])
		require.EqualValues(t, scripttest.Done, b.Run(plainKind.ForceRelease, force(java), s60)[0])
		require.Equal(t, free, b.Look())
	}
}

// A renewal gives those who are in a lease more, and nobody else.
func TestRenewTouchesOnlyTheHolders(t *testing.T) {
	b := newBench(t)
	ctx := t.Context()
	short, long, foreign, list, none := b.Key+"1", b.Key+"2", b.Key+"3", b.Key+"4", b.Key+"5"
	hset := func(key, holder string, ttl time.Duration) {
		require.NoError(t, b.Redis.HSet(ctx, key, holder, 2).Err())
		require.NoError(t, b.Redis.PExpire(ctx, key, ttl).Err())
	}
	hset(short, "a:x:1", s30)
	hset(long, "a:x:1", time.Hour)
	hset(foreign, "a:x:2", s30)
	require.NoError(t, b.Redis.RPush(ctx, list, "x").Err())
	for range 2 {
		holders := []string{"a:x:1", "a:x:1", "a:x:1", "a:x:1", "a:x:1"}
		reply := script.NewRunner(b.Redis, nil, nil).Once(ctx, plainKind.Renewal.Call([]string{short, long, foreign, list, none}, holders, s90))
		require.NoError(t, reply.Err)
		require.Equal(t, []any{int64(1), int64(1), int64(0), int64(0), int64(0)}, reply.Val)
		require.Greater(t, b.Redis.PTTL(ctx, short).Val(), s60)
		require.Greater(t, b.Redis.PTTL(ctx, long).Val(), s120, "a renewal never shortens")
		require.LessOrEqual(t, b.Redis.PTTL(ctx, foreign).Val(), s30)
		require.Equal(t, time.Duration(-1), b.Redis.PTTL(ctx, list).Val())
		require.Zero(t, b.Redis.Exists(ctx, none).Val())
	}
}

// What a lock leaves in Redis is what a running Redisson 4.7.0 and 3.52.0 do.
func TestNamesOfChannelsAndTokens(t *testing.T) {
	for name, want := range map[string]string{
		"wire-n":    "redisson_lock__channel:{wire-n}",
		"wire{y}-z": "redisson_lock__channel:wire{y}-z",
	} {
		require.Equal(t, want, channel(name))
		require.Equal(t, strings.Replace(want, "lock__channel", "lock_token", 1), tokenKey(name))
	}
}

// Names of commands are literals, so that a service which looks for them before it runs a
// script (redisson #5596) finds them; and all that a script touches comes in KEYS and ARGV.
func TestScriptsNameTheirCommands(t *testing.T) {
	for _, s := range []*script.Script{
		acquireScript, acquireFencedScript, updateScript, releaseScript, forceScript, transferScript, renewScript, raiseTokenScript,
		deleteTokenScript, acquireFairScript, releaseFairScript, forceFairScript, dequeueScript,
	} {
		require.NotEmpty(t, s.Name())
		require.NotRegexp(t, `redis\.p?call\(\s*[^'\s]`, s.Source(), s.Name())
	}
}
