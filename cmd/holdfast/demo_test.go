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

// The pods get the URL with its password, which the output omits.
func TestDemoStartsItsPodsOnTheGivenRedis(t *testing.T) {
	t.Parallel()
	srv := redistest.Start(t, "--requirepass", "pa55word")
	c := startProgram(t, nil, "demo", "--json", "--redis", srv.URL()+unhurried)
	for up := 0; up < demoPods; {
		if decode[event](t, c.line()).Event == podUp {
			up++
		}
	}
	admin := srv.Client(t)
	redistest.Eventually(t, func() bool {
		return strings.Contains(admin.Info(t.Context(), "commandstats").Val(), "cmdstat_eval")
	}, "a pod runs a script")
	c.signal(os.Interrupt)
	_, stdout, stderr := c.wait()
	require.Contains(t, stdout, "using the Redis that was given")
	require.NotContains(t, stdout+stderr, "pa55word")
}

func TestPodFollowsOrdersUntilEOF(t *testing.T) {
	t.Parallel()
	require.NoError(t, rdb(t).Set(t.Context(), lockName(t)+demoCounter, 0, 0).Err())
	c := startProgram(t, nil, "demo-pod", lockName(t), "1")
	require.NoError(t, json.NewEncoder(c.stdin).Encode(order{doSellUnlocked}))
	for _, want := range []string{podUp, podSoldOut, podDone} {
		require.Equal(t, want, decode[event](t, c.line()).Event)
	}
	require.NoError(t, c.stdin.Close())
	code, _, stderr := c.wait()
	require.Zero(t, code)
	require.Empty(t, stderr)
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
