package main

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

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
	c := startProgram(t, []string{"HOLDFAST_NAME=outer", "HOLDFAST_OWNER=outer", "HOLDFAST_TOKEN=7", urlVariable + "="},
		"run", lockName(t), "--redis", redistest.For(t).URL(), "--", "sh", "-c",
		`echo "$HOLDFAST_NAME"; echo "$HOLDFAST_OWNER"; echo "${HOLDFAST_TOKEN-unset}"; echo "$HOLDFAST_REDIS_URL"; echo oops >&2; cat`)
	require.Equal(t, lockName(t), c.line())
	owner := c.line()
	require.Equal(t, "unset", c.line())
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
	hold, err := client(t).Lock(lockName(t)).Lock(t.Context())
	require.NoError(t, err)
	for _, args := range [][]string{{"run", lockName(t)}, {"run", lockName(t), "--wait", "100ms"}} {
		var code int
		var stdout, stderr string
		for range 4 { // on a busy machine, Redis may not reply within the wait
			if code, stdout, stderr = holdfastRun(t, append(args, "--", "echo", "ran")...); code != exitUnavailable {
				break
			}
		}
		require.Equal(t, exitBusy, code, stderr)
		require.Empty(t, stdout)
		require.Contains(t, stderr, lockName(t))
		require.Regexp(t, `for up to \d+\.\d+s`, stderr)
	}
	require.NoError(t, hold.Unlock(t.Context()))
}

// A job that several machines schedule runs once, even if it finishes before the next machine tries.
// With --quiet, cron has no output to mail.
func TestShortJobRunsOnce(t *testing.T) {
	redistest.Long(t)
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

	_, stdout, _ = holdfastRun(t, "ls", lockName(t))
	require.Regexp(t, `released by \S+@\S+, stays taken, expires in 59m`, stdout)
	_, stdout, _ = holdfastRun(t, "inspect", lockName(t))
	require.Regexp(t, `(?m)^\S+@\S+ +released +- +- +59m`, stdout)
	code, stdout, stderr = holdfastRun(t, "unlock", "--force", lockName(t))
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
	redistest.Long(t)
	t.Parallel()
	code, _, stderr := holdfastRun(t, "run", "-q", "x", "--redis", "redis://127.0.0.1:1", "--", "true")
	require.Equal(t, exitUnavailable, code)
	require.Contains(t, stderr, "127.0.0.1:1")
	code, _, stderr = holdfastRun(t, "run", "-q", lockName(t), "--", "no-such-command-anywhere")
	require.Equal(t, exitNotFound, code)
	require.Contains(t, stderr, "no-such-command-anywhere")
	code, _, _ = holdfastRun(t, "run", "-q", lockName(t), "--", "false")
	require.Equal(t, 1, code)
}

// A nested run of the same name gets a warning. A run that only inherited a stale environment doesn't.
func TestNestedRunOfSameNameWarns(t *testing.T) {
	redistest.Long(t)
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

	hold, err := client(t).Lock(lockName(t)).Lock(t.Context())
	require.NoError(t, err)
	c := startProgram(t, []string{"HOLDFAST_NAME=" + lockName(t), "HOLDFAST_OWNER=gone"}, "run", lockName(t), "--", "true")
	code, _, stderr = c.wait()
	require.Equal(t, exitBusy, code)
	require.NotContains(t, stderr, hint)
	require.NoError(t, hold.Unlock(t.Context()))
}

func TestWaitsUntilItIsFree(t *testing.T) {
	t.Parallel()
	for _, wait := range []string{"30s", "forever"} {
		t.Run(wait, func(t *testing.T) {
			hold, err := client(t).Lock(lockName(t)).Lock(t.Context())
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

func TestUnreachableRedisExitsWith69(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	code, stdout, stderr := holdfastRun(t, "run", "x", "--redis", "redis://:pa55word@127.0.0.1:1", "--", "echo", "ran")
	require.Equal(t, exitUnavailable, code)
	require.Empty(t, stdout)
	require.Contains(t, stderr, "127.0.0.1:1")
	require.NotContains(t, stderr, "pa55word")
}

func TestWrongPasswordExitsWith77(t *testing.T) {
	t.Parallel()
	srv := redistest.Start(t, "--requirepass", "right")
	for _, args := range [][]string{{"run", "x", "--", "echo", "ran"}, {"demo"}} {
		code, stdout, stderr := holdfastRun(t, append(args[:1:1], append([]string{"--redis", "redis://:pa55word@" + srv.Addr()}, args[1:]...)...)...)
		require.Equal(t, exitDenied, code, stderr)
		require.NotContains(t, stdout, "ran")
		require.NotContains(t, stdout+stderr, "pa55word")
	}
}

func TestReleaseOutlastsARefusal(t *testing.T) {
	t.Parallel()
	srv := redistest.Start(t)
	admin, ctx := srv.Client(t), t.Context()
	c := startProgram(t, nil, "run", "x", "--redis", srv.URL(), "--", "sh", "-c", "echo started; cat")
	require.Equal(t, "started", c.line())
	require.NoError(t, admin.Do(ctx, "acl", "setuser", "default", "-evalsha").Err())
	require.NoError(t, c.stdin.Close())
	redistest.Eventually(t, func() bool { return len(admin.ACLLog(ctx, 1).Val()) > 0 }, "no release was refused")
	require.NoError(t, admin.Do(ctx, "acl", "setuser", "default", "+evalsha").Err())
	code, _, stderr := c.wait()
	require.Zero(t, code, stderr)
	require.Zero(t, admin.Exists(ctx, "x").Val(), "the lock is still held")
}

// The command runs longer than the lease.
func TestLeaseIsRenewed(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	code, _, stderr := holdfastRun(t, "run", lockName(t), "--watchdog", "3s", "--", "sleep", "4")
	require.Zero(t, code, stderr)
	requireFree(t, lockName(t))
}

func TestFixedLeaseEndsTheCommand(t *testing.T) {
	t.Parallel()
	from := time.Now()
	code, _, stderr := holdfastRun(t, "run", lockName(t), "--lease", "300ms", "--", "sleep", "60")
	require.Equal(t, exitLost, code)
	require.Less(t, time.Since(from), testTimeout)
	require.Contains(t, stderr, "its lease expired; sending SIGTERM to the command")
}
