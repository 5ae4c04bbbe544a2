package main

import (
	"context"
	"encoding/json"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/holdfasthttp"
	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/rquota"
)

func TestInspect(t *testing.T) {
	t.Parallel()
	r := rdb(t)
	require.NoError(t, r.HSet(t.Context(), lockName(t), "mode", "read", "c:1", 2, "c:2", 1).Err())
	code, stdout, stderr := holdfastCall(t, "inspect", lockName(t))
	require.Zero(t, code, stderr)
	for _, want := range []string{`kind +read-write lock, 3 read holds, without expiry`, `mode +read`, `HOLDER +HOLDS +MODE +AGE +TAKEN AT +LEASE LEFT`, `c:1 +2 +read +- +- +over`} {
		require.Regexp(t, want, stdout)
	}
	code, stdout, _ = holdfastCall(t, "inspect", lockName(t), "--json")
	require.Zero(t, code)
	var one struct {
		Mode    string
		Holders []struct{ Owner string }
	}
	require.NoError(t, json.Unmarshal([]byte(stdout), &one))
	require.Equal(t, "read", one.Mode)
	require.Len(t, one.Holders, 2)

	labelled := clienttest.Connect(t, holdfast.WithLabel("orders-7f9c"))
	hold, err := labelled.Lock(lockName(t) + ":labelled").Lock(t.Context())
	require.NoError(t, err)
	_, stdout, _ = holdfastCall(t, "inspect", hold.Name())
	require.Regexp(t, `HOLDER +HOLDS +MODE +AGE +TAKEN AT +LEASE LEFT +ID\norders-7f9c +1 .+s +`+hold.Owner()+`\n`, stdout)
	_, stdout, _ = holdfastCall(t, "inspect", "--json", hold.Name())
	require.Contains(t, stdout, `"owner":"`+hold.Owner()+`","label":"orders-7f9c"`)
	require.NoError(t, hold.Unlock(t.Context()))

	code, stdout, _ = holdfastCall(t, "inspect", lockName(t)+":free")
	require.Zero(t, code)
	require.Regexp(t, `kind +free\n`, stdout)
}

func TestInspectListsWaitingWritersBeforeReaders(t *testing.T) {
	t.Parallel()
	info := holdfast.Info{
		Writers: []holdfast.Waiter{{Owner: "c:3"}, {Owner: "c:4"}},
		Readers: []holdfast.Waiter{{Owner: "c:1"}, {Owner: "c:2"}},
	}
	for range 100 { // a random order is often the right one
		var out strings.Builder
		require.NoError(t, writeInfo(&out, info))
		require.Regexp(t, `c:3 +write.*\nc:4 +write.*\nc:1 +read.*\nc:2 +read`, out.String())
	}
}

func TestCommandsKnowQuotas(t *testing.T) {
	t.Parallel()
	c := clienttest.Connect(t)
	q := c.Quota(lockName(t), rquota.Rate("tokens", 100, 100*time.Hour))
	_, err := q.Allow(t.Context(), rquota.Cost("tokens", 40))
	require.NoError(t, err)
	require.NoError(t, q.Pause(t.Context(), time.Hour))

	code, stdout, stderr := holdfastCall(t, "inspect", q.Name())
	require.Zero(t, code, stderr)
	require.Regexp(t, `LIMIT +USED +LAST CHARGE +RESETS IN\ntokens +40 of 100 +\S+ ago +(40|39)h`, stdout)
	_, stdout, _ = holdfastCall(t, "ls", q.Name())
	require.Regexp(t, ` quota +paused for \S+; tokens: 40 of 100, resets in`, stdout)
	code, _, stderr = holdfastCall(t, "unlock", "--force", q.Name())
	require.Equal(t, 64, code)
	require.Contains(t, stderr, "is not a lock (quota")
}

func TestSupportFindsAndResetsTheQuotaOfAKey(t *testing.T) {
	t.Parallel()
	c := clienttest.Connect(t, holdfast.WithPrefix("app:"))
	q := c.Quota(holdfasthttp.RateLimitConfig{Name: "api"}.QuotaName("carol"), rquota.Window("plan", 1, 3650*24*time.Hour))
	_, err := q.Allow(t.Context())
	require.NoError(t, err)
	_, err = c.Lock("lock").Lock(t.Context())
	require.NoError(t, err)
	_, err = c.Quota("other:"+q.Name(), rquota.Rate("plan", 1, 24*time.Hour)).Allow(t.Context())
	require.NoError(t, err)

	for _, step := range []struct {
		args string
		code int
		want string
	}{
		{"inspect carol", 0, "add --key"},
		{"inspect --key carol", 0, `plan: 1 of 1, resets in \d+ days`},
		{"reset --key carol", 64, `under the prefixes \["app:" "app:other:"\]`},
		{"reset --prefix app:other: --key carol", 0, "reset"},
		{"inspect --json --prefix app: --key carol", 0, `^\{"name":"ratelimit:api:quota:.*"capacity":1`},
		{"reset carol", 1, "pass --key"},
		{"reset app:lock", 64, "is not a quota"},
		{"reset --key carol", 0, `reset "app:ratelimit:api:quota:\w+"\nit was: .*1 of 1`},
		{"reset --key carol", 1, "nothing is counted"},
	} {
		code, stdout, stderr := holdfastCall(t, strings.Fields(step.args)...)
		require.Equal(t, step.code, code, step.args)
		require.Regexp(t, step.want, stdout+stderr, step.args)
		if strings.Contains(step.args, "--key") {
			require.NotContains(t, stdout+stderr, "carol")
		}
	}
	d, err := q.Allow(t.Context())
	require.NoError(t, err)
	require.True(t, d.Allowed)
}

func TestInspectDoesNotBlameThePrefixForANameWithWaiters(t *testing.T) {
	t.Parallel()
	client := clienttest.Connect(t, holdfast.WithPrefix("app:"))
	ctx, cancel := context.WithCancel(t.Context())
	var waiters sync.WaitGroup
	defer waiters.Wait()
	defer cancel()
	for name, acquire := range map[string]func() error{
		"plain":     func() error { return client.Semaphore("plain").Acquire(ctx, 1) },
		"expirable": func() error { _, err := client.ExpirableSemaphore("expirable").Acquire(ctx); return err },
	} {
		waiters.Go(func() { assert.ErrorIs(t, acquire(), context.Canceled) })
		redistest.Eventually(t, func() bool {
			info, err := client.Inspect(ctx, name)
			return err == nil && info.QueuedClients > 0
		}, "the call waits")
		for _, args := range [][]string{{"inspect", "--prefix", "app:", name}, {"inspect", "app:" + name}} {
			code, _, stderr := holdfastCall(t, args...)
			require.Zero(t, code)
			require.Regexp(t, `^holdfast: calls wait for 'app:`+name+`', which has no key.*TrySetPermits\n$`, stderr)
		}
	}
}

func TestFreeNameSuggestsThePrefix(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	c := clienttest.Connect(t, holdfast.WithPrefix("app:"))
	_, err := c.Lock("order").Lock(t.Context())
	require.NoError(t, err)
	redistest.Eventually(t, func() bool {
		all, err := c.Waits(t.Context())
		return err == nil && len(all.Holds) == 1
	}, "the hold is not reported")
	const hint = "pass --prefix 'app:'"

	for _, args := range [][]string{{"inspect", "order"}, {"inspect", "--prefix", "ap:", "order"}, {"ls", "order"}} {
		code, _, stderr := holdfastCall(t, args...)
		require.Zero(t, code, stderr)
		require.Contains(t, stderr, hint, args)
	}
	_, _, stderr := holdfastCall(t, "inspect", "--prefix", "app:", "other")
	require.Regexp(t, `^holdfast: no lock or job has the key 'app:other'.*\n$`, stderr, "no other prefix is suggested")

	// Imitate a watcher that has subscribed to only the first of its channels.
	partial := redistest.For(t).Client(t).Subscribe(t.Context(), "redisson_sc:{order}")
	t.Cleanup(func() { require.NoError(t, partial.Close()) })
	_, err = partial.Receive(t.Context())
	require.NoError(t, err)
	w := startProgram(t, nil, "watch", "order")
	require.Regexp(t, `free$`, w.line())
	_, err = clienttest.Connect(t).Lock("order").Lock(t.Context())
	require.NoError(t, err)
	require.Contains(t, w.line(), "held by") // so the hint has been printed
	w.signal(os.Interrupt)
	_, _, stderr = w.wait()
	require.Contains(t, stderr, hint)
}
