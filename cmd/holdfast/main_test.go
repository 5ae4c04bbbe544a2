package main

import (
	"bytes"
	"context"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// asProgram is the environment variable that makes the test binary run as the program.
// The program under test and its demo pods then have the race detector if the test has it.
const asProgram = "HOLDFAST_TEST_AS_PROGRAM"

// shortLease is the --watchdog of tests that wait for a renewal, which comes after 3 s. It leaves 6 s for a stall.
const shortLease = 9 * time.Second

// unhurried is the query of a URL with which a read or a dial times out only if it hangs. The command timeout of 3 s
// still applies, because the program has no setting for it.
const unhurried = "?read_timeout=1m&dial_timeout=1m"

//go:noinline
func TestMain(m *testing.M) {
	if os.Getenv(asProgram) != "" {
		main()
	}
	// Children would inherit signals that are ignored here, as in a background job or under nohup.
	for _, s := range []os.Signal{syscall.SIGINT, syscall.SIGHUP} {
		if signal.Ignored(s) {
			signal.Notify(make(chan os.Signal, 1), s)
		}
	}
	redistest.Main(m, nil)
}

// child is a running instance of the program.
type child struct {
	t      *testing.T
	cmd    *exec.Cmd
	stdin  io.WriteCloser
	lines  chan string // lines of stdout; closed at EOF
	all    bytes.Buffer
	stderr bytes.Buffer
	// exited starts to wait for the program. Its channel is closed when no process has stderr open.
	exited func() <-chan struct{}
}

// startProgram starts the program with the test's server's URL and env in its environment.
func startProgram(t *testing.T, env []string, args ...string) *child {
	t.Helper()
	return startProgramOn(t, nil, env, args...)
}

// startProgramOn is like startProgram, but uses terminal as stderr if it isn't nil.
func startProgramOn(t *testing.T, terminal *os.File, env []string, args ...string) *child {
	t.Helper()
	self, err := os.Executable()
	require.NoError(t, err)
	ctx, cancel := context.WithTimeout(t.Context(), 2*redistest.Hang)
	t.Cleanup(cancel)
	c := &child{t: t, cmd: exec.CommandContext(ctx, self, args...), lines: make(chan string, 1000)}
	c.cmd.Env = environ(os.Environ()).with(map[string]string{
		asProgram: "1", urlVariable: redistest.For(t).URL() + unhurried, "GORACE": "atexit_sleep_ms=0",
	})
	c.cmd.Env = append(c.cmd.Env, env...)
	c.cmd.Stderr = &c.stderr
	if terminal != nil {
		c.cmd.Stderr = terminal
	}
	c.stdin, err = c.cmd.StdinPipe()
	require.NoError(t, err)
	out, err := c.cmd.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, c.cmd.Start())

	read := make(chan struct{})
	go func() {
		defer close(read)
		defer close(c.lines)
		_, _ = io.Copy(io.MultiWriter(&c.all, &splitter{to: c.lines}), out)
	}()
	c.exited = sync.OnceValue(func() <-chan struct{} {
		done := make(chan struct{})
		go func() {
			defer close(done)
			<-read           // Wait closes stdout
			_ = c.cmd.Wait() // its error is the exit code
		}()
		return done
	})
	t.Cleanup(func() { c.wait() })
	return c
}

// splitter sends each complete line to a channel.
type splitter struct {
	rest []byte
	to   chan<- string
}

func (s *splitter) Write(b []byte) (int, error) {
	s.rest = append(s.rest, b...)
	for {
		line, rest, ok := bytes.Cut(s.rest, []byte("\n"))
		if !ok {
			return len(b), nil
		}
		s.to <- string(line)
		s.rest = rest
	}
}

// line returns the next line of stdout.
func (c *child) line() string {
	c.t.Helper()
	select {
	case l, ok := <-c.lines:
		if !ok {
			_, _, stderr := c.wait()
			c.t.Fatalf("the output ended; stderr: %s", stderr)
		}
		return l
	case <-time.After(redistest.Hang):
		c.t.Fatal("no output")
	}
	return ""
}

func (c *child) signal(s os.Signal) {
	c.t.Helper()
	require.NoError(c.t, c.cmd.Process.Signal(s))
}

// wait waits until the program and all its descendants have closed stdout and stderr, and returns its exit code and output.
func (c *child) wait() (code int, stdout, stderr string) {
	c.t.Helper()
	redistest.Receive(c.t, c.exited(), "the program and its descendants exit")
	return c.cmd.ProcessState.ExitCode(), c.all.String(), c.stderr.String()
}

// holdfastRun runs the program to completion with an empty stdin.
func holdfastRun(t *testing.T, args ...string) (code int, stdout, stderr string) {
	t.Helper()
	c := startProgram(t, nil, args...)
	require.NoError(t, c.stdin.Close())
	return c.wait()
}

// holdfastCall is like holdfastRun in this process, which is faster. Use it for commands that start no child.
func holdfastCall(t *testing.T, args ...string) (code int, stdout, stderr string) {
	t.Helper()
	return inProcess([]string{urlVariable + "=" + redistest.For(t).URL() + unhurried}, args...)
}

// deadAddr returns the address of a server that is down.
func deadAddr(t *testing.T) string {
	t.Helper()
	srv := redistest.Start(t)
	srv.Kill()
	return srv.Addr()
}

// lockName returns a name that is unique to the test.
func lockName(t *testing.T) string { return strings.ReplaceAll(t.Name(), "/", ":") }

func requireFree(t *testing.T, name string) {
	t.Helper()
	n, err := rdb(t).Exists(t.Context(), name).Result()
	require.NoError(t, err)
	require.Zero(t, n, "the lock is still held")
}

func rdb(t *testing.T) *redis.Client { return redistest.For(t).Client(t) }
