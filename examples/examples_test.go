// Package examples builds and runs every example program.
package examples

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// programs lists each example's last line of output. If it has a -without-… flag,
// the entry also has the flag's suffix and the error that the flag causes.
var programs = map[string]struct{ lastLine, without, failure string }{
	"api":      {"20 calls, 5 in any 500ms", "limiter", "20 calls took"},
	"batch":    {"4 pods started, each of them when all were ready", "latch", "were ready"},
	"layers":   {lastLine: "three layers, one lock; the balance is 70"},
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

func TestExamples(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	bin := build(t)
	for name, p := range programs {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			program, server := filepath.Join(bin, name), redistest.Start(t)
			code, out, errs := run(t, server.URL(), program)
			require.Zero(t, code, "%s%s", out, errs)
			lines := strings.Split(strings.TrimSpace(out), "\n")
			require.Equal(t, p.lastLine, strings.TrimSpace(lines[len(lines)-1]), out)
			require.Empty(t, errs)
			keys, err := server.Client(t).Keys(t.Context(), "*").Result()
			require.NoError(t, err)
			require.Empty(t, keys, "keys were left behind")

			code, out, errs = run(t, "", program)
			require.Zero(t, code, "on a server of its own: %s%s", out, errs)
			require.Contains(t, out, p.lastLine)

			if p.without != "" {
				code, out, errs = run(t, server.URL(), program, "-without-"+p.without)
				require.Equal(t, 1, code, out)
				require.Contains(t, errs, p.failure)
			}
		})
	}
	t.Run("without Redis", func(t *testing.T) { // the same for all
		code, _, errs := run(t, "redis://127.0.0.1:1", filepath.Join(bin, "orders"))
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

// build builds all programs, with the race detector if this test has it.
func build(t *testing.T) (dir string) {
	t.Helper()
	dir = t.TempDir()
	out, err := exec.CommandContext(t.Context(), "go", "build", fmt.Sprint("-race=", race), "-o", dir+string(filepath.Separator), "./...").CombinedOutput()
	require.NoError(t, err, "%s", out)
	return dir
}

// run runs a program against the Redis at url. If url is empty, the program starts its own.
func run(t *testing.T, url string, program string, args ...string) (code int, stdout, stderr string) {
	t.Helper()
	const limit = time.Minute // for a busy machine
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	var out, errs bytes.Buffer
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Env = append(os.Environ(), "HOLDFAST_REDIS_URL="+url, "GORACE=atexit_sleep_ms=0")
	cmd.Stdout, cmd.Stderr = &out, &errs
	err := cmd.Run()
	require.NoError(t, ctx.Err(), "the program did not exit:\n%s%s", &out, &errs)
	require.NotNil(t, cmd.ProcessState, "%v", err)
	return cmd.ProcessState.ExitCode(), out.String(), errs.String()
}
