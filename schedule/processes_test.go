//go:build unix

package schedule_test

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// Three processes schedule the same job. One is killed while it runs the job, and one is paused until another runs it
// again. The test decides when the job is due, when it ends and when its lock expires.
// TestTicksAreMissedOnlyWhileTheLockIsHeld has the timing.
func TestThreeProcesses(t *testing.T) {
	t.Parallel()
	for mode, key := range map[string]string{"locker": "gocron:job", "once": "job"} {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			rdb := redistest.For(t).Client(t)
			expire := func() { require.EqualValues(t, 1, rdb.Del(t.Context(), key).Val()) }
			all := []*process{startProcess(t, mode), startProcess(t, mode), startProcess(t, mode)}

			first, others := oneBegins(t, all)
			require.Empty(t, tick(t, others), "the job is running")
			require.Equal(t, released, first.finish())
			require.Empty(t, tick(t, all), "the job has run recently")
			expire()

			killed, alive := oneBegins(t, all)
			require.NoError(t, killed.cmd.Process.Kill())
			require.Error(t, killed.wait())
			require.Empty(t, tick(t, alive), "the lease has not expired")
			expire()

			paused, others := oneBegins(t, alive)
			require.NoError(t, paused.cmd.Process.Signal(syscall.SIGSTOP))
			require.Empty(t, tick(t, others), "the lease has not expired")
			expire()
			last, _ := oneBegins(t, others)
			require.NoError(t, paused.cmd.Process.Signal(syscall.SIGCONT))
			require.Equal(t, lost, paused.finish())
			require.Empty(t, tick(t, []*process{paused}), "its release has freed the lock of another process")
			require.Equal(t, released, last.finish())

			for _, p := range alive {
				require.NoError(t, p.stdin.Close())
				require.NoError(t, p.wait())
			}
		})
	}
}

// The test expires the lock of the killed process, and announces that in place of the lease's timer.
func TestRunIsTakenOverAfterSIGKILL(t *testing.T) {
	t.Parallel()
	server := redistest.For(t)
	rdb := server.Client(t)
	require.NoError(t, rdb.Set(t.Context(), "job:holdfast:{job}:job", "0 1 0 0 0", 0).Err(), "the job is overdue")
	killed := startProcess(t, "run")
	interrupted := killed.reply()
	survivor := startProcess(t, "run")
	const channel = "redisson_lock__channel:{job}"
	redistest.Eventually(t, func() bool { return rdb.PubSubNumSub(t.Context(), channel).Val()[channel] == 1 }, "the survivor stands by")
	require.NoError(t, killed.cmd.Process.Kill())
	require.Error(t, killed.wait())
	require.Empty(t, survivor.replies, "the lease has not expired")

	require.EqualValues(t, 1, rdb.Del(t.Context(), "job").Val())
	require.NoError(t, rdb.Publish(t.Context(), channel, 0).Err())
	require.Equal(t, interrupted, survivor.reply(), "it runs the same due time")
	require.NoError(t, survivor.stdin.Close())
	require.NoError(t, survivor.wait())
}

// tick makes the job due in all processes at once, and returns those that run it.
func tick(t *testing.T, processes []*process) (running []*process) {
	t.Helper()
	for _, p := range processes {
		p.order(due)
	}
	for _, p := range processes {
		if reply := p.reply(); reply != refused {
			require.Equal(t, began, reply)
			running = append(running, p)
		}
	}
	return running
}

// oneBegins is a tick in which exactly one process must run the job.
func oneBegins(t *testing.T, processes []*process) (running *process, others []*process) {
	t.Helper()
	all := tick(t, processes)
	require.Len(t, all, 1)
	return all[0], slices.DeleteFunc(slices.Clone(processes), func(p *process) bool { return p == all[0] })
}

// process is a child that runs runScheduler.
type process struct {
	t       *testing.T
	cmd     *exec.Cmd
	stdin   io.WriteCloser
	replies chan string // closed at EOF
}

func startProcess(t *testing.T, mode string) *process {
	t.Helper()
	p := &process{t: t, cmd: exec.CommandContext(t.Context(), os.Args[0]), replies: make(chan string, 100)}
	p.cmd.Env = append(os.Environ(), urlEnv+"="+redistest.For(t).URL(), modeEnv+"="+mode, "GORACE=atexit_sleep_ms=0")
	p.cmd.Stderr = os.Stderr
	stdout, err := p.cmd.StdoutPipe()
	require.NoError(t, err)
	p.stdin, err = p.cmd.StdinPipe()
	require.NoError(t, err)
	require.NoError(t, p.cmd.Start())
	t.Cleanup(func() { _ = p.cmd.Wait() }) // in case the test has failed before it waited
	go func() {
		defer close(p.replies)
		for lines := bufio.NewScanner(stdout); lines.Scan(); {
			p.replies <- lines.Text()
		}
	}()
	return p
}

func (p *process) order(order string) {
	p.t.Helper()
	_, err := fmt.Fprintln(p.stdin, order)
	require.NoError(p.t, err)
}

func (p *process) reply() string {
	p.t.Helper()
	return redistest.Receive(p.t, p.replies, "a process replies")
}

// finish ends the running job, and returns the outcome of the release.
func (p *process) finish() string {
	p.t.Helper()
	p.order(finish)
	return p.reply()
}

// wait waits for the process to exit without further output.
func (p *process) wait() error {
	p.t.Helper()
	require.Empty(p.t, p.reply())
	return p.cmd.Wait()
}
