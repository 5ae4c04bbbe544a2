package main

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
	"github.com/holdfast-go/holdfast/rquota"
)

func TestRunHoldsBothReadings(t *testing.T) {
	t.Parallel()
	service := clienttest.Connect(t, holdfast.WithPrefix("app"))
	for _, name := range []string{"approvals", "rovals"} {
		hold, err := service.Lock(name).Lock(t.Context())
		require.NoError(t, err)
		code, stdout, stderr := holdfastRun(t, "--prefix", "app", "run", "approvals", "--", "echo", "ran")
		require.Equal(t, exitBusy, code, stderr)
		require.Empty(t, stdout)
		require.NoError(t, hold.Unlock(t.Context()))
	}

	run := startProgram(t, nil, "--prefix", "app", "run", "approvals", "--", "sh", "-c", `echo "$HOLDFAST_NAME"; echo "$HOLDFAST_OWNER"; read -r line`)
	require.Equal(t, "rovals", run.line())
	require.Equal(t, []string{run.line()}, rdb(t).HKeys(t.Context(), "approvals").Val())
	_, err := service.Lock("approvals").TryLock(t.Context())
	require.ErrorIs(t, err, holdfast.ErrNotAcquired)
	require.NoError(t, run.stdin.Close())
	run.wait()
	requireFree(t, "approvals")
	requireFree(t, "appapprovals")
}

func TestRunSkipsAnAddedReadingThatItCannotLock(t *testing.T) {
	t.Parallel()
	require.NoError(t, rdb(t).Set(t.Context(), "a:a:data", "text", 0).Err())
	code, stdout, stderr := holdfastRun(t, "--prefix", "a:", "run", "a:data", "--", "echo", "ran")
	require.Equal(t, []any{0, "ran\n", ""}, []any{code, stdout, stderr})

	require.NoError(t, rdb(t).ACLSetUser(t.Context(), "narrow", "on", ">pw", "+@all", "allchannels", "~a:job*", "~a:holdfast*").Err())
	code, stdout, stderr = holdfastRun(t, "--redis", "redis://narrow:pw@"+redistest.For(t).Addr()+unhurried, "--prefix", "a:", "run", "a:job", "--", "echo", "ran")
	require.Equal(t, []any{0, "ran\n", ""}, []any{code, stdout, stderr})
}

func TestRunWaitsForAnAddedReadingThatIsAReadWriteLock(t *testing.T) {
	t.Parallel()
	hold, err := clienttest.Connect(t).RWLock("a:a:rw").Read().Lock(t.Context())
	require.NoError(t, err)
	code, _, stderr := holdfastRun(t, "--prefix", "a:", "run", "a:rw", "--", "true")
	require.Equal(t, exitBusy, code, stderr)
	require.NoError(t, hold.Unlock(t.Context()))
	code, _, stderr = holdfastRun(t, "--prefix", "a:", "run", "a:rw", "--", "true")
	require.Zero(t, code, stderr)
}

func TestUnlockWithoutPermissionToInspectTriesBothReadings(t *testing.T) {
	t.Parallel()
	require.NoError(t, rdb(t).ACLSetUser(t.Context(), "blind", "on", ">pw", "+@all", "-type", "allchannels", "allkeys").Err())
	unlock := func(name string) int {
		code, _, _ := holdfastCall(t, "--redis", "redis://blind:pw@"+redistest.For(t).Addr()+unhurried, "--prefix", "a:", "unlock", "--force", name)
		return code
	}
	require.NoError(t, rdb(t).Set(t.Context(), "a:sem", 5, 0).Err())
	require.Equal(t, exitUsage, unlock("a:sem"), "the other reading is free, but that isn't the answer")
	_, err := clienttest.Connect(t).Lock("a:a:job").Lock(t.Context())
	require.NoError(t, err)
	require.Zero(t, unlock("a:job"))
}

func TestSubcommandsUseTheReadingThatExists(t *testing.T) {
	t.Parallel()
	service := clienttest.Connect(t, holdfast.WithPrefix("seats:"))
	call := func(args ...string) (stdout, stderr string) {
		code, stdout, stderr := holdfastCall(t, append([]string{"--prefix", "seats:"}, args...)...)
		require.Zero(t, code, stderr)
		return stdout, stderr
	}
	added, err := service.Lock("seats:sweep").Lock(t.Context())
	require.NoError(t, err)
	stdout, stderr := call("inspect", "seats:sweep")
	require.Contains(t, stdout, added.Owner())
	require.Empty(t, stderr)
	stdout, _ = call("ls", "seats:sweep")
	require.Contains(t, stdout, "seats:sweep")
	require.NoError(t, service.FencedLock("sweep").Do(t.Context(), func(context.Context) error { return nil })) // it leaves a token
	watch := startProgram(t, nil, "--prefix", "seats:", "watch", "--json", "seats:sweep")
	require.Contains(t, watch.line(), added.Owner())
	require.NoError(t, watch.cmd.Process.Kill())

	usual, err := service.Lock("sweep").Lock(t.Context())
	require.NoError(t, err)
	_, stderr = call("ls", "seats:sweep")
	require.Contains(t, stderr, "it also matches")
	stdout, stderr = call("unlock", "--force", "seats:sweep")
	require.Contains(t, stdout, usual.Owner())
	require.Contains(t, stderr, `full key "seats:seats:sweep" without --prefix`)
	stdout, _ = call("unlock", "--force", "seats:sweep")
	require.Contains(t, stdout, added.Owner())

	_, err = service.Quota("seats:api", rquota.Rate("r", 1, redistest.Never)).Allow(t.Context())
	require.NoError(t, err)
	stdout, _ = call("reset", "seats:api")
	require.Contains(t, stdout, `reset "seats:api"`)
}

func TestLeftoversOfAnEnvFileAreWarnedOf(t *testing.T) {
	t.Parallel()
	for want, args := range map[string][]string{
		`the name "\"job\"" has quotes`:          {"run", "--quiet", `"job"`, "--", "true"},
		`the name "\ufeffjob" has a byte order`:  {"run", "--quiet", "\uFEFFjob", "--", "true"},
		`the name "job # nightly" has a comment`: {"run", "--quiet", "job # nightly", "--", "true"},
		`the prefix "app: " has white space`:     {"--prefix", "app: ", "unlock", "--force", "job"},
	} {
		_, _, stderr := holdfastRun(t, args...)
		require.Contains(t, stderr, "holdfast: "+want)
	}
}

func TestRunRefusesAPrefixWithLeftoversOfAnEnvFile(t *testing.T) {
	t.Parallel()
	code, _, stderr := holdfastRun(t, "--prefix", "app:\r", "run", "--quiet", "job", "--", "true")
	require.Equal(t, exitUsage, code)
	require.Regexp(t, `has a carriage return.*move it into NAME`, stderr)
}
