package main

import (
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
)

func TestCommandDiesWithHoldfast(t *testing.T) {
	t.Parallel()
	c := startProgram(t, nil, "run", lockName(t), "--", "sh", "-c", "echo ready; exec sleep 600")
	require.Equal(t, "ready", c.line())
	c.signal(syscall.SIGKILL)
	c.wait() // returns once no process has stdout open
}

// terminal is a pseudo-terminal that records what a user would see.
type terminal struct {
	t      *testing.T
	screen *os.File
	side   *os.File // the end that programs use
	seen   string
}

func newTerminal(t *testing.T) *terminal {
	t.Helper()
	screen, err := os.OpenFile("/dev/ptmx", os.O_RDWR|syscall.O_NOCTTY, 0)
	require.NoError(t, err)
	t.Cleanup(func() { screen.Close() })
	require.NoError(t, unix.IoctlSetPointerInt(int(screen.Fd()), unix.TIOCSPTLCK, 0))
	n, err := unix.IoctlGetInt(int(screen.Fd()), unix.TIOCGPTN)
	require.NoError(t, err)
	side, err := os.OpenFile(fmt.Sprint("/dev/pts/", n), os.O_RDWR|syscall.O_NOCTTY, 0)
	require.NoError(t, err)
	return &terminal{t: t, screen: screen, side: side}
}

// await reads until text appears. If text is empty, it reads until all programs have closed the terminal.
// If the text never appears, the timeout in startProgramOn kills the program.
func (s *terminal) await(text string) {
	s.t.Helper()
	chunk := make([]byte, 1024)
	for text == "" || !strings.Contains(s.seen, text) {
		n, err := s.screen.Read(chunk)
		s.seen += string(chunk[:n])
		if err != nil {
			require.Empty(s.t, text, "it isn't shown: %q", s.seen)
			return
		}
	}
}

// The status line shows the holder and the start of the wait. It is erased before the command starts.
func TestTerminalShowsWhoHasTheLock(t *testing.T) {
	t.Parallel()
	holder := clienttest.Connect(t, holdfast.WithLabel("report@web-1"))
	lock := holder.Lock(lockName(t))
	hold, err := lock.Lock(t.Context(), holdfast.AtLeast(time.Hour))
	require.NoError(t, err)

	screen := newTerminal(t)
	c := startProgramOn(t, screen.side, []string{"TERM=xterm"}, "run", lockName(t), "--wait", "forever", "--", "sh", "-c", "echo ran >&2")
	require.NoError(t, screen.side.Close())
	screen.await(fmt.Sprintf("for %q, held by report@web-1", lockName(t)))
	require.Regexp(t, `holdfast: waiting since \d\d:\d\d:\d\d for`, screen.seen)
	require.NoError(t, hold.Unlock(t.Context()))
	screen.await("reserved until ")
	_, err = lock.ForceUnlock(t.Context())
	require.NoError(t, err)
	code, _, _ := c.wait()
	require.Zero(t, code)
	screen.await("")
	require.True(t, strings.HasSuffix(screen.seen, eraseLine+"ran\r\n"), "%q", screen.seen)
}
