package main

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"os"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/inspect"
	"github.com/holdfast-go/holdfast/internal/base/keys"
	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// Two processes deadlock, a holder hangs with 50 calls behind it, and another holder has nobody waiting.
func TestCommandsShowAnIncident(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	ctx, cancel := context.WithCancel(t.Context())
	var calls sync.WaitGroup
	defer calls.Wait()
	defer cancel()
	open := func(label string) *holdfast.Client {
		return clienttest.Connect(t, holdfast.WithLabel(label), holdfast.WithPrefix("app:"))
	}
	lock := func(c *holdfast.Client, name string) *holdfast.Hold {
		h, err := c.Lock(name).Lock(ctx)
		require.NoError(t, err)
		return h
	}
	a, b, hung := open("a"), open("b"), open("hung")
	x, y := lock(a, "x"), lock(b, "y\x1b")
	lock(hung, "order")
	lock(hung, "unwanted")
	_, err := hung.ExpirableSemaphore("pool").WithDefault(1).Acquire(ctx)
	require.NoError(t, err)
	calls.Go(func() { _, _ = a.Lock("y\x1b").Lock(x.Context()) }) // all these calls are canceled
	calls.Go(func() { _, _ = b.Lock("x").Lock(y.Context()) })
	for range 50 {
		calls.Go(func() { _, _ = a.Lock("order").Lock(ctx) })
	}
	redistest.Eventually(t, func() bool {
		all, err := a.Waits(ctx)
		return err == nil && len(all.Deadlocks) == 1 && !all.Deadlocks[0].Possible &&
			len(all.Waits) == 3 && len(all.Holds) == 5 && all.Holds[4].Age.Seconds() > 2
	}, "the incident is not reported")
	run := func(args ...string) (stdout, stderr string) {
		code, stdout, stderr := holdfastRun(t, args...)
		require.Zero(t, code, stderr)
		require.NotContains(t, stdout, "\x1b")
		return stdout, stderr
	}
	const line = `holdfast/waits_test.go:\d+`

	for _, args := range [][]string{{"waits"}, {"ls", "--stuck"}, {"waits", "--prefix", "app"}, {"ls", "--stuck", "--prefix", "ap:"}} {
		_, stderr := run(args...)
		require.Contains(t, stderr, "pass --prefix 'app:'")
	}
	out, _ := run("waits", "--prefix", "app:")
	require.Regexp(t, `DEADLOCK\n(  [ab] waits at `+line+` for "(x|y\\x1b)", held by [ab] for \S+ at `+line+`\n){2}`, out)
	require.Contains(t, out, "MOST WAITED FOR (52 waiting in all)\n  \"order\" (lock): 50 calls\n\nWAITER")
	require.Regexp(t, `\na +50 +\S+ +order +lock +`+line+` +- +hung for \S+ at `+line, out)

	out, _ = run("waits", "--prefix", "app:", "--json")
	var parsed struct {
		Deadlocks []struct{ Steps []struct{ Key string } }
	}
	require.NoError(t, json.Unmarshal([]byte(out), &parsed))
	require.Contains(t, parsed.Deadlocks[0].Steps, struct{ Key string }{"app:x"})

	out, _ = run("ls", "--prefix", "app:", "--stuck-after", "2s")
	require.Regexp(t, `\norder +lock +held by hung, age \S+, taken at `+line+`, 1 client queued, 50 waiting, expires in \S+\nx .*DEADLOCK`, out)
	require.NotContains(t, out, "unwanted")
	out, _ = run("inspect", "--prefix", "app:", "order")
	require.Regexp(t, `\nqueued clients +1\n`, out)
	out, _ = run("ls", "--prefix", "app:", "--longer-than", "1s", "app:un*")
	require.Contains(t, out, "unwanted")

	out, _ = run("inspect", "--prefix", "app:", "app:order")
	require.Regexp(t, `AGE +TAKEN AT +LEASE LEFT +ID\nhung +1 +\S+ +`+line, out)
	out, _ = run("inspect", "--prefix", "app:", "pool")
	require.Regexp(t, `[0-9a-f]{32} +hung +\S+ +`+line, out)
	out, _ = run("inspect", "app:order")
	require.Contains(t, out, "pass --prefix")
}

func TestUIServesOnlyThisMachine(t *testing.T) {
	t.Parallel()
	c := startProgram(t, nil, "ui", "--listen", "127.0.0.1:0", "--prefix", lockName(t))
	url := c.line()
	for host, want := range map[string]int{"": http.StatusOK, "localhost:1": http.StatusOK, "example.com": http.StatusForbidden} {
		req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url, nil)
		require.NoError(t, err)
		req.Host, req.Close = host, true
		resp, err := http.DefaultClient.Do(req)
		require.NoError(t, err)
		_, err = io.Copy(io.Discard, resp.Body)
		require.NoError(t, err)
		require.NoError(t, resp.Body.Close())
		require.Equal(t, want, resp.StatusCode, host)
	}
	c.signal(os.Interrupt)
	code, _, stderr := c.wait()
	require.Zero(t, code, stderr)
}

func TestUIStartsWithoutTheClusterNodeOfTheReports(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	cluster := redistest.StartCluster(t, 3, "--cluster-require-full-coverage", "no")
	url, down := "redis+cluster://"+strings.Join(cluster.Addrs(), ","), cluster.Owner(t, keys.Slot(inspect.ReportsName))
	down.Kill()
	c := startProgram(t, []string{urlVariable + "=" + url}, "ui", "--listen", "127.0.0.1:0")
	require.Contains(t, c.line(), "http://127.0.0.1:")
	c.signal(os.Interrupt)
	code, _, stderr := c.wait()
	require.Zero(t, code, stderr)
	require.Contains(t, stderr, "node "+down.Addr()+" is unavailable")
}

func TestAtMostEndsTheCommandAndReleases(t *testing.T) {
	t.Parallel()
	code, _, stderr := holdfastRun(t, "run", lockName(t), "--at-most", "100ms", "--", "sleep", "600")
	require.Equal(t, exitLost, code)
	require.Contains(t, stderr, "maximum hold time of 100ms")
	requireFree(t, lockName(t))
}
