// Package examples builds and runs every example program.
package examples

import (
	"bytes"
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// programs lists each example's last line of output. If it has a -without-… flag,
// the entry also has the flag's suffix and the error that the flag causes.
var programs = map[string]struct{ lastLine, without, failure string }{
	"api":      {"20 calls, 5 in any 500ms", "limiter", "20 calls took"},
	"batch":    {"4 pods started, each of them when all were ready", "latch", "were ready"},
	"layers":   {lastLine: "3 transfers are booked, each answer matches the ledger, and the accounts still have 300"},
	"metrics":  {lastLine: "the metrics show 1 deadlock victim and 1 hold that was too long"},
	"nightly":  {"one report was made", "lock", "the report was made"},
	"orders":   {"2 tickets, 2 sold", "lock", "2 tickets were there, and"},
	"payment":  {"25 paid, 25 booked", "lock", "25 were paid, and"},
	"periodic": {"3 pods, and never more than one scheduler", "election", "several schedulers ran at once"},
	"pool":     {"10 queries, never more than 3 at a time; all 3 permits are back", "permits", "too many connections"},
	"schedule": {"one report was made", "lock", "the report was made 3 times"},
	"shop":     {lastLine: "one catalog, one order, one request too many, six notes, two warehouses per pod"},

	"writebehind": {"the counter is 11", "fence", "the counter is 10"},
}

func TestMain(m *testing.M) { redistest.Main(m, nil) }

// Each program runs as the README says, on its in-memory server.
func TestExamples(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	bin := build(t)
	succeeds := func(t *testing.T, url, name string) {
		code, out, errs := run(t, url, bin, name)
		require.Zero(t, code, "%s%s", out, errs)
		lines := strings.Split(strings.TrimSpace(out), "\n")
		require.Equal(t, programs[name].lastLine, strings.TrimSpace(lines[len(lines)-1]), out)
		require.Empty(t, errs)
	}
	for name, p := range programs {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			succeeds(t, "", name)
			if p.without != "" {
				code, out, errs := run(t, "", bin, name, "-without-"+p.without)
				require.Equal(t, 1, code, out)
				require.Contains(t, errs, p.failure)
			}
		})
	}
	// All programs get their server from package stage. These also create keys through asynq, child processes and most
	// of the primitives.
	for _, name := range []string{"periodic", "schedule", "shop"} {
		t.Run(name+" on Redis", func(t *testing.T) {
			t.Parallel()
			server := redistest.Start(t)
			succeeds(t, server.URL(), name)
			keys, err := server.Client(t).Keys(t.Context(), "*").Result()
			require.NoError(t, err)
			require.Empty(t, keys, "keys were left behind")
		})
	}
	t.Run("without Redis", func(t *testing.T) { // the same for all
		t.Parallel()
		server := redistest.Start(t)
		server.Kill()
		code, _, errs := run(t, server.URL(), bin, "orders")
		require.Equal(t, 1, code)
		require.Contains(t, errs, "ping Redis")
	})
}

// Every example is in programs and in the README.
func TestEachExampleIsKnown(t *testing.T) {
	found, err := filepath.Glob("*/main.go")
	require.NoError(t, err)
	readme, err := os.ReadFile("README.md")
	require.NoError(t, err)
	for i, path := range found {
		found[i] = filepath.Dir(path)
		require.Contains(t, programs, found[i])
		require.Contains(t, string(readme), "]("+found[i]+")", "no line in README.md")
	}
	require.Len(t, found, len(programs))
}

// run runs an example against the Redis at url. If url is empty, the example starts its own.
func run(t *testing.T, url, bin, name string, args ...string) (code int, stdout, stderr string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), redistest.Hang)
	defer cancel()
	var out, errs bytes.Buffer
	cmd := exec.CommandContext(ctx, bin, args...)
	cmd.Env = append(os.Environ(), exampleVariable+"="+name, "HOLDFAST_REDIS_URL="+url, "GORACE=atexit_sleep_ms=0")
	cmd.Stdout, cmd.Stderr = &out, &errs
	err := cmd.Run()
	require.NoError(t, ctx.Err(), "the program did not exit:\n%s%s", &out, &errs)
	require.NotNil(t, cmd.ProcessState, "%v", err)
	return cmd.ProcessState.ExitCode(), out.String(), errs.String()
}
