package redistest

import (
	"bufio"
	"io"
	"os"
	"os/exec"
	"testing"

	"github.com/stretchr/testify/require"
)

// Self is the test binary once more, as a process of its own.
type Self struct {
	Cmd   *exec.Cmd
	Stdin io.WriteCloser
	Lines *bufio.Scanner // what it prints
}

// StartSelf starts one, which ends with the test at the latest. role, a variable of its
// environment, tells it what to do: see TestMain, or an init, of the package.
func StartSelf(tb testing.TB, role string) *Self {
	tb.Helper()
	p := &Self{Cmd: exec.Command(os.Args[0])}
	p.Cmd.Env = append(os.Environ(), role)
	p.Cmd.Stderr = os.Stderr
	var err error
	p.Stdin, err = p.Cmd.StdinPipe()
	require.NoError(tb, err)
	out, err := p.Cmd.StdoutPipe()
	require.NoError(tb, err)
	p.Lines = bufio.NewScanner(out)
	require.NoError(tb, p.Cmd.Start())
	tb.Cleanup(func() {
		_ = p.Cmd.Process.Kill() // it has ended already, if all went well
		_ = p.Cmd.Wait()         // killed, or ended: either is an error here that says nothing
	})
	return p
}
