package main

import (
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
)

// label returns the label of a hold's client.
func label(h *holdfast.Hold) string {
	l, _, _ := strings.Cut(h.Owner(), "/")
	return l
}

// Without a terminal, watch prints one line per change. Ctrl-C is a normal exit.
func TestWatchPrintsALinePerChange(t *testing.T) {
	t.Parallel()
	w := startProgram(t, nil, "watch", lockName(t))
	require.Regexp(t, `free$`, w.line())
	hold, err := clienttest.Connect(t).Lock(lockName(t)).Lock(t.Context())
	require.NoError(t, err)
	require.Contains(t, w.line(), "lock, held by "+label(hold))
	require.NoError(t, hold.Unlock(t.Context()))
	require.Regexp(t, `free$`, w.line())
	w.signal(syscall.SIGINT)
	code, _, stderr := w.wait()
	require.Zero(t, code, stderr)
	require.Empty(t, stderr)
}
