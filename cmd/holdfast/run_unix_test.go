//go:build unix

package main

import (
	"os"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
	"github.com/holdfast-go/holdfast/internal/testkit/faultproxy"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// script returns a shell command that installs traps, prints ready and loops forever.
// Each sleep is a separate process.
func script(traps string) []string {
	return []string{"--", "sh", "-c", traps + "\n" + `echo ready; while :; do sleep 0.05; done`}
}

// lose deletes the test's lock from Redis.
func lose(t *testing.T) {
	t.Helper()
	n, err := rdb(t).Del(t.Context(), lockName(t)).Result()
	require.NoError(t, err)
	require.EqualValues(t, 1, n)
}

func TestLostHoldTerminatesTheCommand(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	c := startProgram(t, nil, append([]string{"run", lockName(t), "--watchdog", shortLease.String(), "--grace", "1h"}, script(`trap 'echo bye; exit 0' TERM`)...)...)
	require.Equal(t, "ready", c.line())
	lose(t)
	require.Equal(t, "bye", c.line())
	code, _, stderr := c.wait()
	require.Equal(t, exitLost, code, "whatever the command's own code is")
	require.Contains(t, stderr, "hold lost")
	require.Contains(t, stderr, "sending SIGTERM to the command, then SIGKILL after 1h0m0s")
	require.NotContains(t, stderr, "sending SIGKILL")
}

func TestLostHoldKillsAfterGrace(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	// Both the command and its child survive SIGTERM.
	c := startProgram(t, nil, append([]string{"run", lockName(t), "--watchdog", shortLease.String(), "--grace", "10ms"},
		script(`trap '' TERM; sleep 600 &`)...)...)
	require.Equal(t, "ready", c.line())
	lose(t)
	code, _, stderr := c.wait() // waits for both, because they share stdout
	require.Equal(t, exitLost, code)
	require.Contains(t, stderr, "did not exit within 10ms; sending SIGKILL")
}

func TestLostHoldKillsAtOnceWithoutGrace(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	c := startProgram(t, nil, append([]string{"run", lockName(t), "--watchdog", shortLease.String(), "--grace", "0s"}, script(`trap 'echo no' TERM`)...)...)
	require.Equal(t, "ready", c.line())
	lose(t)
	code, stdout, _ := c.wait()
	require.Equal(t, exitLost, code)
	require.Equal(t, "ready\n", stdout, "the TERM trap must not run")
}

// No renewal notices the loss before the command exits, so the release has to report it.
func TestLossIsReportedAfterTheCommandExits(t *testing.T) {
	t.Parallel()
	c := startProgram(t, nil, "run", lockName(t), "--watchdog", "1h", "--", "sh", "-c", "echo ready; read line")
	require.Equal(t, "ready", c.line())
	lose(t)
	require.NoError(t, c.stdin.Close())
	code, _, stderr := c.wait()
	require.Equal(t, exitLost, code)
	require.Contains(t, stderr, "the lock was lost before the command exited")
}

func TestSignalsAreForwarded(t *testing.T) {
	t.Parallel()
	for s, name := range map[syscall.Signal]string{
		syscall.SIGHUP: "HUP", syscall.SIGINT: "INT", syscall.SIGTERM: "TERM", syscall.SIGQUIT: "QUIT", syscall.SIGUSR1: "USR1",
	} {
		t.Run(name, func(t *testing.T) {
			c := startProgram(t, nil, append([]string{"run", lockName(t)}, script("trap 'echo got "+name+"; exit 7' "+name)...)...)
			require.Equal(t, "ready", c.line())
			c.signal(s)
			require.Equal(t, "got "+name, c.line())
			code, _, _ := c.wait()
			require.Equal(t, 7, code)
			requireFree(t, lockName(t))
		})
	}
}

func TestSignaledCommandExitsWith128PlusSignal(t *testing.T) {
	t.Parallel()
	c := startProgram(t, nil, "run", lockName(t), "--", "sh", "-c", "echo ready; exec sleep 600")
	require.Equal(t, "ready", c.line())
	c.signal(syscall.SIGINT)
	code, _, _ := c.wait()
	require.Equal(t, exitSignal+2, code)
	requireFree(t, lockName(t))
}

// The lease is renewed, even after Ctrl-Z: the command is in its own process group, so it keeps running.
func TestCtrlZDoesNotStopRenewal(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	c := startProgram(t, nil, "run", lockName(t), "--watchdog", shortLease.String(), "--", "sh", "-c", "echo ready; cat")
	require.Equal(t, "ready", c.line())
	c.signal(syscall.SIGTSTP)
	admin := rdb(t)
	left := shortLease
	redistest.Eventually(t, func() bool {
		before := left
		left = admin.PTTL(t.Context(), lockName(t)).Val()
		require.LessOrEqual(t, left, shortLease)
		return left > before
	}, "the lease is renewed")
	require.NoError(t, c.stdin.Close())
	code, _, stderr := c.wait()
	require.Zero(t, code, stderr)
	requireFree(t, lockName(t))
}

func TestSignalEndsTheWait(t *testing.T) {
	t.Parallel()
	for _, s := range []syscall.Signal{syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP} {
		t.Run(s.String(), func(t *testing.T) {
			hold, err := clienttest.Connect(t).Lock(lockName(t)).Lock(t.Context())
			require.NoError(t, err)
			c := startProgram(t, nil, "run", lockName(t), "--wait", "forever", "--", "echo", "ran")
			awaitWaiter(t, lockName(t))
			c.signal(s)
			code, stdout, stderr := c.wait()
			require.Equal(t, exitSignal+int(s), code)
			require.Empty(t, stdout)
			require.Equal(t, "holdfast: stopped by a signal: "+s.String(), strings.TrimSpace(stderr))

			require.NoError(t, hold.Unlock(t.Context()))
			requireFree(t, lockName(t))
		})
	}
}

// The command is stopped even if the message about the loss can't be written.
func TestLossStopsCommandDespiteBlockedStderr(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	for how, first := range map[string]string{"full": "cat /dev/zero >&2 &", "closed": ""} {
		t.Run(how, func(t *testing.T) {
			t.Parallel()
			r, w, err := os.Pipe()
			require.NoError(t, err)
			defer r.Close()
			defer w.Close()
			job := script(first + "\nexec 2>/dev/null; trap 'echo stopped; exit' TERM")
			c := startProgramOn(t, w, nil, append([]string{"run", lockName(t), "--watchdog", shortLease.String(), "--grace", "1h"}, job...)...)
			require.Equal(t, "ready", c.line())
			if how == "closed" {
				require.NoError(t, r.Close())
			}
			lose(t)
			require.Equal(t, "stopped", c.line())
		})
	}
}

// The command's descendants must not keep running alongside the next holder.
func TestKillingRunKillsTheProcessGroup(t *testing.T) {
	t.Parallel()
	c := startProgram(t, nil, "run", lockName(t), "--", "sh", "-c", "trap 'echo watched' USR1; (trap '' USR1; echo ready; exec sleep 600) & wait; wait")
	require.Equal(t, "ready", c.line())
	c.signal(syscall.SIGUSR1) // forwarded only after holdfast has finished starting the command
	require.Equal(t, "watched", c.line())
	c.signal(syscall.SIGKILL)
	c.wait() // sleep has stdout open
}

// The acquisition itself sets the minimum hold time, because the machine may die before it sends another command.
func TestMinimumTimeNeedsNoSecondCommand(t *testing.T) {
	t.Parallel()
	p, admin := faultproxy.New(t, redistest.For(t).Addr()), rdb(t)
	never := make(chan struct{})
	defer close(never)
	p.Add(faultproxy.Rule{
		Match: func([]string) bool { return admin.Exists(t.Context(), lockName(t)).Val() == 1 },
		Do:    faultproxy.HoldRequest(never),
	})
	c := startProgram(t, nil, append([]string{"run", lockName(t), "--redis", "redis://" + p.Addr() + unhurried, "--at-least", "1h"}, script("")...)...)
	require.Equal(t, "ready", c.line())
	require.Greater(t, admin.PTTL(t.Context(), lockName(t)).Val(), 59*time.Minute)
}

// The crontab line in docs/guide/jobs.md runs the job once across three machines.
func TestCrontabLineRunsTheJobOnce(t *testing.T) {
	t.Parallel()
	guide, err := os.ReadFile("../../docs/guide/jobs.md")
	require.NoError(t, err)
	line := regexp.MustCompile(`(?m)^0 3 \* \* \* +\S+/holdfast (.* --) \S+$`).FindSubmatch(guide)
	require.NotNil(t, line)
	require.NoError(t, rdb(t).Del(t.Context(), "report").Err())
	var mail strings.Builder
	for range 3 {
		code, stdout, stderr := holdfastRun(t, append(strings.Fields(string(line[1])), "echo", "ran")...)
		require.Zero(t, code)
		mail.WriteString(stdout + stderr)
	}
	require.Equal(t, "ran\n", mail.String())
}
