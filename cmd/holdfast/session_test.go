package main

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

func TestUnreachableRedisExitsWith69(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	addr := deadAddr(t)
	children := make(map[string]*child) // all at once, because each waits for the command timeout
	for _, command := range []string{"ls", "inspect x", "unlock --force x", "reset x", "run --quiet x -- echo ran"} {
		children[command] = startProgram(t, []string{urlVariable + "=redis://:pa55word@" + addr}, strings.Fields(command)...)
	}
	for command, c := range children {
		code, stdout, stderr := c.wait()
		require.Equal(t, exitUnavailable, code, "%s: %s", command, stderr)
		require.Empty(t, stdout, command)
		require.Contains(t, stderr, addr, command)
		require.NotContains(t, stderr, "pa55word", command)
	}
}

func TestWrongPasswordExitsWith77(t *testing.T) {
	t.Parallel()
	url := "--redis=redis://:pa55word@" + redistest.Start(t, "--requirepass", "right").Addr() + unhurried
	for _, command := range []string{"ls", "inspect x", "unlock --force x", "reset x", "watch x", "run x -- echo ran", "demo"} {
		code, stdout, stderr := holdfastRun(t, append([]string{url}, strings.Fields(command)...)...)
		require.Equal(t, exitDenied, code, "%s: %s", command, stderr)
		require.NotContains(t, stdout, "ran", command)
		require.NotContains(t, stdout+stderr, "pa55word", command)
	}
}
