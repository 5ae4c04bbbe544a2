//go:build verify

package examples

import (
	"bytes"
	"context"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

//go:noinline
func TestMain(m *testing.M) { redistest.Main(m, nil) }

// slowRelease matches the warning about a release whose context was canceled, and whose reply a busy machine has delayed.
var slowRelease = regexp.MustCompile(`(?m)^.* WARN holdfast: (stepping down is unconfirmed|a release failed after its function had returned);.*context canceled.*\n`)

// Each program runs as the README says, on its in-memory server. Building them is too slow for the test command, so
// .ci/run runs this test.
func TestExamples(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	bin := build(t)
	succeeds := func(t *testing.T, url, name string) {
		code, out, errs := run(t, url, bin, name)
		require.Zero(t, code, "%s%s", out, errs)
		lines := strings.Split(strings.TrimSpace(out), "\n")
		require.Equal(t, programs[name].lastLine, strings.TrimSpace(lines[len(lines)-1]), out)
		require.Empty(t, slowRelease.ReplaceAllString(errs, ""))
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
