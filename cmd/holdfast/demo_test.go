package main

import (
	"encoding/json"
	"os"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// verdict is the last line of demo --json.
type verdict struct {
	Event string
	OK    bool
	result
}

func decode[T any](t *testing.T, line string) (v T) {
	t.Helper()
	require.NoError(t, json.Unmarshal([]byte(line), &v), line)
	return v
}

// This is the only test that runs the whole demo, whose own checks depend on real time.
func TestDemoPassesAndRemovesItsKeys(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	srv := redistest.Start(t, "--requirepass", "pa55word")
	// Strict FIPS mode forbids the SHA-1 by which the pods name scripts.
	c := startProgram(t, []string{"GODEBUG=fips140=only"}, "demo", "--json", "--redis", srv.URL())
	code, stdout, stderr := c.wait()
	require.Zero(t, code, stdout+stderr)
	require.Empty(t, stderr)
	require.NotContains(t, stdout, "pa55word")

	lines := strings.Split(strings.TrimSpace(stdout), "\n")
	acts := map[string]bool{}
	last := 0.0
	for _, l := range lines[:len(lines)-1] {
		e := decode[event](t, l)
		require.NotEmpty(t, e.Event, l)
		require.NotEmpty(t, e.Text, l)
		require.GreaterOrEqual(t, e.At, last)
		last = e.At
		acts[e.Act] = true
	}
	require.Len(t, acts, 6)

	v := decode[verdict](t, lines[len(lines)-1])
	require.Equal(t, "verdict", v.Event)
	require.True(t, v.OK)
	require.Len(t, v.Checks, 6)
	for _, c := range v.Checks {
		require.True(t, c.OK, c.Name)
	}
	require.Equal(t, 1, v.NightlyRuns)
	require.Equal(t, demoStock, v.SoldLocked)
	require.Zero(t, v.LowestLocked)
	require.Equal(t, demoPods*demoStock, v.SoldUnlocked, "each of them sells each item")
	require.Equal(t, demoStock-demoPods*demoStock, v.LowestUnlocked)
	require.Equal(t, demoLease.Seconds(), v.Lease)
	require.Positive(t, v.Takeover)

	keys, err := srv.Client(t).Keys(t.Context(), "*").Result()
	require.NoError(t, err)
	require.Empty(t, keys, "it cleans up")
}

func TestDemoPrintsItsVerdictAsText(t *testing.T) {
	var out strings.Builder
	show := newReporter(&program{stdout: &out, env: environ{"TERM=xterm-256color"}}, false)
	show.event(event{Event: "kill", Text: "pod 1 gets SIGKILL"})
	require.True(t, show.verdict(result{Checks: []check{{"once", true, "it ran once"}}}))
	require.Regexp(t, `^ +[\d.]+s +pod 1 gets SIGKILL\n\nVerdict\n  holds   it ran once\n  every check holds, in [\d.]+ s\n$`, out.String())
}

// podProcess returns the process of the first pod that starts.
func podProcess(t *testing.T, c *child) *os.Process {
	t.Helper()
	for {
		if _, number, ok := strings.Cut(c.line(), "up, process "); ok {
			pid, err := strconv.Atoi(number)
			require.NoError(t, err)
			p, err := os.FindProcess(pid)
			require.NoError(t, err)
			return p
		}
	}
}

func TestDemoFailsIfAPodDies(t *testing.T) {
	t.Parallel()
	c := startProgram(t, []string{urlVariable + "=", "GODEBUG=fips140=only"}, "demo")
	require.NoError(t, podProcess(t, c).Kill())
	code, stdout, stderr := c.wait()
	require.Equal(t, exitFailed, code, stderr)
	require.Regexp(t, `BROKEN  pod \d: its process has ended: signal: killed\n  the demo failed`, stdout)
	require.Contains(t, stdout, "started a Redis in memory")
}

func TestDemoStopsItsPodsOnExit(t *testing.T) {
	t.Parallel()
	for name, s := range map[string]os.Signal{"interrupted": os.Interrupt, "killed": syscall.SIGKILL} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := startProgram(t, nil, "demo")
			podProcess(t, c)
			c.signal(s)
			code, _, stderr := c.wait() // the pods share its stderr
			if s == os.Interrupt {
				require.Equal(t, exitSignal+2, code)
				require.Contains(t, stderr, "stopped by a signal: interrupt")
			}
		})
	}
}

func TestDemoExitsWith69WithoutRedis(t *testing.T) {
	t.Parallel()
	code, _, stderr := holdfastRun(t, "demo", "--redis", "redis://:pa55word@"+deadAddr(t))
	require.Equal(t, exitUnavailable, code)
	require.NotContains(t, stderr, "pa55word")
}
