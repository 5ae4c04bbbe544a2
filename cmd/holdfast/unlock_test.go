package main

import (
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/internal/testkit/scripttest"
)

func TestUnlockReleasesEveryKindOfLock(t *testing.T) {
	t.Parallel()
	c := clienttest.Connect(t)
	for kind, take := range map[string]func(name string) (*holdfast.Hold, error){
		"lock":   func(n string) (*holdfast.Hold, error) { return c.Lock(n).Lock(t.Context()) },
		"fair":   func(n string) (*holdfast.Hold, error) { return c.FairLock(n).Lock(t.Context()) },
		"fenced": func(n string) (*holdfast.Hold, error) { return c.FencedLock(n).Lock(t.Context()) },
		"reader": func(n string) (*holdfast.Hold, error) { return c.RWLock(n).Read().Lock(t.Context()) },
		"writer": func(n string) (*holdfast.Hold, error) { return c.RWLock(n).Write().Lock(t.Context()) },
	} {
		t.Run(kind, func(t *testing.T) {
			hold, err := take(lockName(t))
			require.NoError(t, err)
			code, stdout, stderr := holdfastCall(t, "unlock", "--force", lockName(t))
			require.Zero(t, code, stderr)
			require.Contains(t, stdout, hold.Owner())
			require.Regexp(t, `^released .*\nremoved holder: .*\nnote: .*just before.* may have passed on.*\n$`, stdout)
			requireFree(t, lockName(t))
			code, _, stderr = holdfastCall(t, "unlock", "--force", lockName(t))
			require.Equal(t, exitFailed, code)
			require.Contains(t, stderr, "is free")
			code, stdout, _ = holdfastCall(t, "unlock", "--force", "--json", lockName(t))
			require.Equal(t, exitFailed, code)
			require.Contains(t, stdout, `"opened":false`)
		})
	}
	require.NoError(t, rdb(t).Set(t.Context(), lockName(t)+":semaphore", 5, 0).Err())
	code, _, stderr := holdfastCall(t, "unlock", "--force", lockName(t)+":semaphore")
	require.Equal(t, exitUsage, code)
	require.Contains(t, stderr, "not a lock")
	require.Equal(t, "5", rdb(t).Get(t.Context(), lockName(t)+":semaphore").Val())
}

// The ACL permissions for one kind of lock are enough to release it.
func TestUnlockWorksWithoutPermissionToInspect(t *testing.T) {
	t.Parallel()
	srv, c := redistest.For(t), clienttest.Connect(t)
	common := []string{"~app:*", "+eval", "+evalsha", "+exists", "+get", "+set", "+del", "+hlen", "+hkeys", "+hdel", "+hexists", "+time", "+pexpire", "+publish"}
	users := map[string][]string{
		"locks": append([]string{"&redisson_lock__channel:{app:*}"}, common...),
		"rw": append([]string{
			"&redisson_rwlock:{app:*}", "~{app:*}:holdfast:writers", "~{app:*}:holdfast:readers", "~{app:*}:*:rwlock_timeout:*",
			"+hget", "+hgetall", "+pttl", "+time", "+zadd", "+zcard", "+zcount", "+zrem", "+zremrangebyscore", "+zrevrange", "+zscore",
		}, common...),
		"nobody": {"~other:*", "+@all"},
	}
	for name, rules := range users {
		args := []any{"acl", "setuser", name, "on", ">pa55word", "resetchannels"}
		for _, r := range rules {
			args = append(args, r)
		}
		require.NoError(t, srv.Client(t).Do(t.Context(), args...).Err())
	}
	for _, tt := range []struct {
		user string
		lock holdfast.Locker
	}{
		{"locks", c.Lock("app:lock")},
		{"locks", c.FairLock("app:fair")},
		{"rw", c.RWLock("app:writer").Write()},
		{"rw", c.RWLock("app:reader").Read()},
	} {
		t.Run(tt.lock.Name(), func(t *testing.T) {
			_, err := tt.lock.Lock(t.Context())
			require.NoError(t, err)
			args := []string{"unlock", "--force", tt.lock.Name(), "--redis"}
			code, stdout, stderr := holdfastCall(t, append(args, "redis://nobody:pa55word@"+srv.Addr()+unhurried)...)
			require.Equal(t, exitDenied, code, stderr)
			require.Empty(t, stdout)
			args = append(args, "redis://"+tt.user+":pa55word@"+srv.Addr()+unhurried)
			code, stdout, stderr = holdfastCall(t, args...)
			require.Zero(t, code, stderr)
			require.Contains(t, stdout, "removed holder: unknown, no permission to inspect the lock")
			locked, err := tt.lock.IsLocked(t.Context())
			require.NoError(t, err)
			require.False(t, locked)
			code, _, stderr = holdfastCall(t, args...)
			require.Equal(t, exitFailed, code)
			require.Contains(t, stderr, "is free")
			code, stdout, _ = holdfastCall(t, append(args, "--json")...)
			require.Equal(t, exitFailed, code)
			require.JSONEq(t, `{"opened":false,"before":null}`, stdout)
		})
	}
}

func TestUnlockSaysThatTheHolderChanged(t *testing.T) {
	t.Parallel()
	srv := redistest.For(t)
	require.NoError(t, rdb(t).ACLSetUser(t.Context(), "blind", "on", ">pw", "+@all", "-type", "allchannels", "allkeys").Err())
	for _, user := range []string{"", "blind:pw@"} {
		require.NoError(t, rdb(t).Del(t.Context(), "app:n").Err())
		require.NoError(t, rdb(t).HSet(t.Context(), "app:n", "c:go:1", 1).Err())
		proxy, arrives := faultproxy.New(t, srv.Addr()), make(chan struct{})
		force := proxy.Add(faultproxy.Rule{Match: scripttest.Sends(t, "force.lua"), Times: 1, Do: faultproxy.HoldRequest(arrives)})
		var passOn sync.WaitGroup
		passOn.Go(func() {
			defer close(arrives)
			redistest.Eventually(t, func() bool { return force.Hits() > 0 }, "the command has read the holder")
			assert.NoError(t, rdb(t).HSet(t.Context(), "app:n", "c:go:2", 1).Err())
			assert.NoError(t, rdb(t).HDel(t.Context(), "app:n", "c:go:1").Err())
		})
		code, _, stderr := holdfastCall(t, "--redis", "redis://"+user+proxy.Addr()+unhurried, "--prefix", "app:", "unlock", "--force", "app:n")
		passOn.Wait()
		require.Equal(t, exitFailed, code, stderr)
		require.Contains(t, stderr, `n" changed or left`)
	}
}
