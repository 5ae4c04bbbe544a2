package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/holdfasttest"
	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

func TestExitCodeIsTheCommands(t *testing.T) {
	t.Parallel()
	for want, args := range map[int][]string{
		0:   {"--", "true"},
		1:   {"false"},
		42:  {"--", "sh", "-c", "exit 42"},
		137: {"sh", "-c", "kill -KILL $$"},
	} {
		t.Run(fmt.Sprint(want), func(t *testing.T) {
			code, _, stderr := holdfastRun(t, append([]string{"run", lockName(t)}, args...)...)
			require.Equal(t, want, code)
			require.Empty(t, stderr, "holdfast reports only its own failures")
			requireFree(t, lockName(t))
		})
	}
}

func TestCommandGetsStreamsAndEnvironment(t *testing.T) {
	t.Parallel()
	// As in a nested run, the outer run's variables must be replaced.
	c := startProgram(t, []string{"HOLDFAST_NAME=outer", "HOLDFAST_OWNER=outer", urlVariable + "="},
		"run", lockName(t), "--redis", redistest.For(t).URL()+unhurried, "--", "sh", "-c",
		`echo "$HOLDFAST_NAME"; echo "$HOLDFAST_OWNER"; echo "$HOLDFAST_REDIS_URL"; echo oops >&2; cat`)
	require.Equal(t, lockName(t), c.line())
	owner := c.line()
	require.Empty(t, c.line(), "the URL isn't passed to the command")

	fields, err := rdb(t).HGetAll(t.Context(), lockName(t)).Result()
	require.NoError(t, err)
	require.Equal(t, map[string]string{owner: "1"}, fields, "the lock is held while the command runs")

	_, err = fmt.Fprintln(c.stdin, "hello")
	require.NoError(t, err)
	require.Equal(t, "hello", c.line())
	require.NoError(t, c.stdin.Close())
	code, _, stderr := c.wait()
	require.Zero(t, code)
	require.Equal(t, "oops\n", stderr)
	requireFree(t, lockName(t))
}

func TestBusyLockExitsWith75(t *testing.T) {
	t.Parallel()
	_, err := clienttest.Connect(t).Lock(lockName(t)).Lock(t.Context())
	require.NoError(t, err)
	code, stdout, stderr := holdfastRun(t, "run", lockName(t), "--", "echo", "ran")
	require.Equal(t, exitBusy, code, stderr)
	require.Empty(t, stdout)
	require.Contains(t, stderr, lockName(t))
	require.Regexp(t, `for up to (59m|1h)`, stderr)
}

// Strict FIPS mode forbids the SHA-1 by which scripts are named.
func TestRunWorksInStrictFIPSMode(t *testing.T) {
	t.Parallel()
	code, _, stderr := startProgram(t, []string{"GODEBUG=fips140=only"}, "run", lockName(t), "--", "true").wait()
	require.Zero(t, code, stderr)
	requireFree(t, lockName(t))
}

// acquireWith acquires the lock "x" as holdfast run does with the given flags.
func acquireWith(t *testing.T, client *holdfast.Client, flags string) (*holdfast.Hold, error) {
	t.Helper()
	var g grammar
	p := &program{}
	parser, err := p.newParser(&g)
	require.NoError(t, err)
	_, err = parser.Parse(strings.Fields("run x " + flags + " -- true"))
	require.NoError(t, err)
	return g.Run.acquire(p, client, nil)
}

func TestWaitEndsAtItsLimit(t *testing.T) {
	t.Parallel()
	for flags, want := range map[string]time.Duration{"": 0, "--wait 7s": 7 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			server, began := holdfasttest.NewServer(t), time.Now()
			_, err := server.Client().Lock("x").Lock(t.Context())
			require.NoError(t, err)
			_, err = acquireWith(t, server.Client(), flags)
			require.Equal(t, exitBusy, codeOf(err), err)
			require.Equal(t, want, time.Since(began))
		})
	}
}

func TestFixedLeaseIsNotRenewed(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		server := holdfasttest.NewServer(t)
		_, err := acquireWith(t, server.Client(), "--lease 7s")
		require.NoError(t, err)
		time.Sleep(6 * time.Second)
		require.Equal(t, time.Second, server.Redis().PTTL(t.Context(), "x").Val())
	})
}

// After --at-most, the lock stays held while the job is being stopped: for --grace, and 5 s more.
func TestAtMostLeavesTimeToStopTheJob(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		hold, err := acquireWith(t, holdfasttest.New(t), "--at-most 7s --grace 2s")
		require.NoError(t, err)
		<-hold.Context().Done()
		require.ErrorIs(t, context.Cause(hold.Context()), holdfast.ErrHeldTooLong)
		require.Equal(t, 14*time.Second, time.Since(began))
	})
}

// A job that several machines schedule runs once, even if it finishes before the next machine tries.
// With --quiet, cron has no output to mail.
func TestShortJobRunsOnce(t *testing.T) {
	t.Parallel()
	run := func(flags ...string) (code int, stdout, stderr string) {
		return holdfastRun(t, append(append([]string{"run", lockName(t), "--at-least", "1h"}, flags...), "--", "echo", "ran")...)
	}
	code, stdout, stderr := run("--quiet")
	require.Zero(t, code, stderr)
	require.Equal(t, "ran\n", stdout)
	code, stdout, stderr = run("--quiet")
	require.Zero(t, code)
	require.Empty(t, stdout+stderr)
	code, stdout, stderr = run()
	require.Equal(t, exitBusy, code)
	require.Empty(t, stdout)
	require.Regexp(t, `^holdfast: .*stays reserved for another 59m`, stderr)

	_, stdout, _ = holdfastCall(t, "ls", lockName(t))
	require.Regexp(t, `released by \S+@\S+, stays taken, expires in 59m`, stdout)
	_, stdout, _ = holdfastCall(t, "inspect", lockName(t))
	require.Regexp(t, `(?m)^\S+@\S+ +released +- +- +59m`, stdout)
	code, stdout, stderr = holdfastCall(t, "unlock", "--force", lockName(t))
	require.Zero(t, code, stderr)
	require.Contains(t, stdout, "removed reservation")
	requireFree(t, lockName(t))
}

// If a machine can't start the job, the lock must not stay reserved: the others would silently skip the job.
func TestFailedStartLeavesNoReservation(t *testing.T) {
	t.Parallel()
	odd := filepath.Join(t.TempDir(), "odd")
	require.NoError(t, os.WriteFile(odd, []byte("\x00 no program"), 0o700))
	for path, want := range map[string]int{"/no/such/report.sh": exitNotFound, odd: exitCannotRun} {
		code, _, stderr := holdfastRun(t, "run", lockName(t), "--at-least", "1h", "--quiet", "--", path)
		require.Equal(t, want, code, stderr)
		requireFree(t, lockName(t))
	}
}

// --quiet suppresses only the message about a busy lock.
func TestQuietStillReportsErrors(t *testing.T) {
	t.Parallel()
	code, _, stderr := holdfastRun(t, "run", "-q", lockName(t), "--", "no-such-command-anywhere")
	require.Equal(t, exitNotFound, code)
	require.Contains(t, stderr, "no-such-command-anywhere")
	code, _, _ = holdfastRun(t, "run", "-q", lockName(t), "--", "false")
	require.Equal(t, 1, code)
}

// A nested run of the same name gets a warning. A run that only inherited a stale environment doesn't.
func TestNestedRunOfSameNameWarns(t *testing.T) {
	t.Parallel()
	self, err := os.Executable()
	require.NoError(t, err)
	const hint = "is held by the holdfast run that started this one"
	code, _, stderr := holdfastRun(t, "run", lockName(t), "--", self, "run", lockName(t), "--", "true")
	require.Equal(t, exitBusy, code)
	require.Contains(t, stderr, hint)
	_, _, stderr = holdfastRun(t, "run", lockName(t), "--", self, "run", lockName(t)+":between", "--", self, "run", lockName(t), "--", "true")
	require.Contains(t, stderr, hint)
	code, _, stderr = holdfastRun(t, "run", lockName(t), "--", self, "run", lockName(t)+":inner", "--", "true")
	require.Zero(t, code)
	require.Empty(t, stderr)

	hold, err := clienttest.Connect(t).Lock(lockName(t)).Lock(t.Context())
	require.NoError(t, err)
	c := startProgram(t, []string{"HOLDFAST_NAME=" + lockName(t), "HOLDFAST_OWNER=gone"}, "run", lockName(t), "--", "true")
	code, _, stderr = c.wait()
	require.Equal(t, exitBusy, code)
	require.NotContains(t, stderr, hint)
	require.NoError(t, hold.Unlock(t.Context()))
}

func TestWaitsUntilItIsFree(t *testing.T) {
	t.Parallel()
	for _, wait := range []string{"1h", "forever"} {
		t.Run(wait, func(t *testing.T) {
			hold, err := clienttest.Connect(t).Lock(lockName(t)).Lock(t.Context())
			require.NoError(t, err)
			c := startProgram(t, nil, "run", lockName(t), "--wait", wait, "echo", "ran")
			awaitWaiter(t, lockName(t))
			require.NoError(t, hold.Unlock(t.Context()))
			code, stdout, _ := c.wait()
			require.Zero(t, code)
			require.Equal(t, "ran\n", stdout)
		})
	}
}

// awaitWaiter blocks until a client has subscribed to the lock's channel.
func awaitWaiter(t *testing.T, name string) {
	t.Helper()
	channel := "redisson_lock__channel:{" + name + "}"
	r := rdb(t)
	redistest.Eventually(t, func() bool {
		n, err := r.PubSubNumSub(t.Context(), channel).Result()
		return err == nil && n[channel] > 0
	}, "nobody waits on %s", channel)
}

func TestUnrunnableCommandExitsWith126Or127(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	text := filepath.Join(dir, "text")
	require.NoError(t, os.WriteFile(text, []byte("no script\n"), 0o600))
	strange := filepath.Join(dir, "strange") // only exec detects the invalid format
	require.NoError(t, os.WriteFile(strange, []byte("\x00\x01\x02\x03"), 0o700))
	orphan := filepath.Join(dir, "orphan")
	require.NoError(t, os.WriteFile(orphan, []byte("#!/no/such/interpreter\n"), 0o700))

	for command, want := range map[string]int{
		"no-such-command-anywhere": exitNotFound,
		filepath.Join(dir, "gone"): exitNotFound,
		text:                       exitCannotRun,
		dir:                        exitCannotRun,
		strange:                    exitCannotRun,
		orphan:                     exitNotFound,
	} {
		code, _, stderr := holdfastRun(t, "run", lockName(t), "--", command)
		require.Equal(t, want, code, stderr)
		require.Contains(t, stderr, command)
		requireFree(t, lockName(t))
	}
}

func TestScriptThatCannotStartPointsAtItsFirstLine(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]struct {
		code   int
		advice string
	}{
		"#!/bin/sh\r\necho\r\n":   {exitNotFound, "#! line ends with a carriage return"},
		"\ufeff#!/bin/sh\necho\n": {exitCannotRun, "byte order mark precedes its #! line"},
		"#!/usr/bin/env sh\r\n":   {exitNotFound, "#! line ends with a carriage return"},
		"#!/no/such/interpreter":  {exitNotFound, "interpreter of its #! line"},
		"#!/dev/null/sh\n":        {exitCannotRun, "interpreter of its #! line"},
		"#!/\n":                   {exitCannotRun, "interpreter of its #! line"},
		"echo\n":                  {exitCannotRun, "begin it with a #! line"},
	} {
		script := filepath.Join(t.TempDir(), "script")
		writeExecutable(t, script, text)
		code, _, stderr := holdfastRun(t, "run", lockName(t), "--", script)
		require.Equal(t, want.code, code, stderr)
		require.Contains(t, stderr, want.advice)
	}
	_, _, stderr := holdfastRun(t, "run", lockName(t), "--", "/no/such/script")
	require.NotContains(t, stderr, "#!")
}

// writeExecutable lets no test fork while the file is open, because its child would keep the file busy.
func writeExecutable(t *testing.T, path, text string) {
	t.Helper()
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	require.NoError(t, os.WriteFile(path, []byte(text), 0o700))
}

func TestReleaseOutlastsARefusal(t *testing.T) {
	t.Parallel()
	srv := redistest.Start(t)
	admin, ctx := srv.Client(t), t.Context()
	c := startProgram(t, nil, "run", "x", "--redis", srv.URL()+unhurried, "--", "sh", "-c", "echo started; cat")
	require.Equal(t, "started", c.line())
	require.NoError(t, admin.Do(ctx, "acl", "setuser", "default", "-evalsha").Err())
	require.NoError(t, c.stdin.Close())
	redistest.Eventually(t, func() bool { return len(admin.ACLLog(ctx, 1).Val()) > 0 }, "no release was refused")
	require.NoError(t, admin.Do(ctx, "acl", "setuser", "default", "+evalsha").Err())
	code, _, stderr := c.wait()
	require.Zero(t, code, stderr)
	require.Zero(t, admin.Exists(ctx, "x").Val(), "the lock is still held")
}

func TestFixedLeaseEndsTheCommand(t *testing.T) {
	t.Parallel()
	code, _, stderr := holdfastRun(t, "run", lockName(t), "--lease", "100ms", "--", "sleep", "600")
	require.Equal(t, exitLost, code)
	require.Contains(t, stderr, "its lease expired; sending SIGTERM to the command, then SIGKILL after 10s")
}
