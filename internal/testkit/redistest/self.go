package redistest

import (
	"bufio"
	"io"
	"os"
	"os/exec"
	"testing"

	"github.com/stretchr/testify/require"
)

// Self is a child process that runs the test binary.
type Self struct {
	Cmd   *exec.Cmd
	Stdin io.WriteCloser
	Lines *bufio.Scanner // its standard output
}

// StartSelf starts a child process that is killed when the test ends. role is an environment variable that tells
// the package's TestMain or init function what the child should do.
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
		_ = p.Cmd.Process.Kill() // normally it has already exited
		_ = p.Cmd.Wait()         // the exit status doesn't matter
	})
	return p
}
