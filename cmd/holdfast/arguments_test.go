package main

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

func TestBytesPassUnchanged(t *testing.T) {
	t.Parallel()
	name := lockName(t) + "\xfd"
	hold, err := clienttest.Connect(t).Lock(name).Lock(t.Context())
	require.NoError(t, err)
	code, _, stderr := holdfastRun(t, "run", name, "--", "true")
	require.Equal(t, exitBusy, code, stderr)
	for _, command := range []string{"ls", "inspect"} {
		_, stdout, _ := holdfastRun(t, command, name)
		require.Contains(t, stdout, "held by", command)
	}
	require.NoError(t, hold.Unlock(t.Context()))

	code, stdout, stderr := holdfastRun(t, "run", name, "--", "sh", "-c", `printf '%s %s' "$HOLDFAST_NAME" "$0"`, "a,\xfe")
	require.Zero(t, code, stderr)
	require.Equal(t, name+" a,\xfe", stdout)
}

func TestMisplacedURLIsNotPrinted(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	env := []string{urlVariable + "=" + redistest.For(t).URL() + unhurried}
	for _, url := range []string{
		"redis://:SECRET@127.0.0.1:1",
		"'REDISS://u:SECRET=\"/ @\xffSECRET@127.0.0.1:1'",
		"redis+sentinel://127.0.0.1:1?master=m&sentinel_password=SECRET@SECRET&SECRET",
		"redis://:" + strings.Repeat("SECRET", 30) + "@127.0.0.1:1",
	} {
		for _, line := range []string{
			"URL", "help URL", "ls URL", "ls a URL", "ls --sort URL", "ls --json=URL", "ls --URL", "ls -URL", "ls --url=URL",
			"inspect URL", "watch URL", "unlock --force URL", "reset URL", "demo URL", "completion URL",
			"run URL -- true", "run x URL true", "run x --wait URL -- true", "run x --lease=URL -- true",
		} {
			args := strings.Fields(line)
			for i := range args {
				args[i] = strings.Replace(args[i], "URL", url, 1)
			}
			code, stdout, stderr := inProcess(env, args...)
			require.NotZero(t, code, args)
			require.NotEmpty(t, stderr, args)
			require.NotContains(t, strings.ToUpper(stdout+stderr), "SECRET", args)
		}
	}
	_, _, stderr := inProcess(env, "ls", "redis://:SECRET@127.0.0.1:1")
	require.Contains(t, stderr, "pass it with --redis")
	for _, name := range []string{"user:bob@example.com", "https://example.com/@bob", "redis://cache:6379"} {
		code, stdout, stderr := inProcess(env, "inspect", name)
		require.Zero(t, code, stderr)
		require.Contains(t, stdout, name)
	}
}

func TestInvalidDurationGetsASuggestion(t *testing.T) {
	for _, flag := range []string{"--wait", "--at-least", "--lease", "--watchdog", "--grace"} {
		for value, want := range map[string]string{"1d": "use 24h", "1d12h": "use 36h", "0.1d": "use 2.4h", "2w": "use 336h", "90": "as in 90s", "soon": "such as 30s"} {
			code, _, stderr := inProcess(nil, "run", "x", flag, value, "--", "true")
			require.Equal(t, exitUsage, code)
			require.Contains(t, stderr, flag)
			require.Contains(t, stderr, want)
		}
	}
}

func TestBareCommandPrintsHelp(t *testing.T) {
	_, help, _ := inProcess(nil, "--help")
	code, stdout, stderr := inProcess(nil)
	require.Equal(t, exitUsage, code)
	require.Equal(t, help, stdout)
	require.Empty(t, stderr)
}

func TestLongFlagWithOneDashGetsASuggestion(t *testing.T) {
	for line, want := range map[string]string{
		"-prefix shop: ls":              `unknown flag -prefix, did you mean "--prefix"?`,
		"ls -prefix=shop:":              `unknown flag -prefix, did you mean "--prefix"?`,
		"ls -held":                      `unknown flag -held, did you mean "--held"?`, // -h is a flag too
		"-help":                         `unknown flag -help, did you mean "--help"?`,
		"--prefix a run x -wait 5s cmd": `unknown flag -wait, did you mean "--wait"?`,
		"-redis=redis://:SECRET@h ls":   `unknown flag -redis, did you mean "--redis"?`,
		"run x -z cmd -prefix":          "unknown flag -z",
		"run x --wait long cmd -prefix": `invalid value "long"`,
		"run x --wait long -quiet cmd":  `invalid value "long"`,
	} {
		code, _, stderr := inProcess(nil, strings.Fields(line)...)
		require.Equal(t, exitUsage, code, line)
		require.Contains(t, stderr, want, line)
		require.NotContains(t, stderr, "SECRET", line)
	}
}
