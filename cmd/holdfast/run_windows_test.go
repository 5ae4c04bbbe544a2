package main

import (
	"crypto/rand"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/holdfasttest"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// batchRun is holdfast run with a batch file, whose worker prints "survived" if it outlives the lock "gate".
type batchRun struct {
	t      *testing.T
	cmd    *exec.Cmd
	client *holdfast.Client
	gate   *holdfast.Hold
	stdout *os.File // the worker has its other end
}

// startBatch returns when the worker runs. launcher precedes the worker's command line. If it isn't empty, the batch file then
// reads its exit code from stdin.
func startBatch(t *testing.T, launcher string, flags ...string) (r *batchRun, stdin io.WriteCloser) {
	server, err := holdfasttest.Start()
	require.NoError(t, err)
	t.Cleanup(server.Close)
	r = &batchRun{t: t, client: server.Client()}
	r.gate, err = r.client.Lock("gate").Lock(t.Context())
	require.NoError(t, err)

	self, err := os.Executable()
	require.NoError(t, err)
	batch := filepath.Join(os.TempDir(), rand.Text()+".cmd") //nolint:usetesting // os.RemoveAll fails under Wine 8
	t.Cleanup(func() { require.NoError(t, os.Remove(batch)) })
	script := "@echo off\r\n" + launcher + `"` + self + `" run gate --quiet --wait forever -- cmd /c echo survived 2>&1` + "\r\n"
	if launcher != "" {
		script += "set /p code=\r\nexit %code%\r\n"
	}
	require.NoError(t, os.WriteFile(batch, []byte(script), 0o600))

	r.cmd = exec.CommandContext(t.Context(), self, append(append([]string{"run", "job"}, flags...), "--", batch)...)
	r.cmd.Env = append(os.Environ(), asProgram+"=1", urlVariable+"=redis://"+server.Addr()+unhurried)
	stdout, theirs, err := os.Pipe()
	require.NoError(t, err)
	r.stdout, r.cmd.Stdout, r.cmd.Stderr = stdout, theirs, theirs
	stdin, err = r.cmd.StdinPipe()
	require.NoError(t, err)
	require.NoError(t, r.cmd.Start())
	require.NoError(t, theirs.Close())
	redistest.Eventually(t, func() bool {
		info, err := r.client.Inspect(t.Context(), "gate")
		return err == nil && info.Waiting() > 0
	}, "the worker waits")
	return r, stdin
}

// finish waits for holdfast, opens the gate, and returns the output once every process has exited.
func (r *batchRun) finish() (code int, output string) {
	_ = r.cmd.Wait() // its error is the exit code
	require.NoError(r.t, r.gate.Unlock(r.t.Context()))
	text, err := io.ReadAll(r.stdout)
	require.NoError(r.t, err)
	require.NoError(r.t, r.stdout.Close())
	return r.cmd.ProcessState.ExitCode(), string(text)
}

func TestWindowsLossStopsTheProgramOfABatchFile(t *testing.T) {
	r, _ := startBatch(t, "", "--watchdog", shortLease.String())
	_, err := r.client.Lock("job").ForceUnlock(t.Context())
	require.NoError(t, err)
	code, output := r.finish()
	require.Equal(t, exitLost, code, output)
	require.Contains(t, output, "killing the command")
	require.NotRegexp(t, "survived|SIG", output)
}

func TestWindowsKilledHoldfastTakesItsJobAlong(t *testing.T) {
	r, _ := startBatch(t, "")
	require.NoError(t, r.cmd.Process.Kill())
	_, output := r.finish()
	require.NotContains(t, output, "survived")
}

func TestWindowsNormalExitLeavesBackgroundProcesses(t *testing.T) {
	r, stdin := startBatch(t, `start "" /b `)
	_, err := io.WriteString(stdin, "0\r\n")
	require.NoError(t, err)
	code, output := r.finish()
	require.Zero(t, code, output)
	require.Contains(t, output, "survived")
}

func TestWindowsCommandThatCtrlCHasEndedLeavesItsJobOnlyTheGrace(t *testing.T) {
	r, stdin := startBatch(t, `start "" /b `, "--grace", "10ms")
	_, err := io.WriteString(stdin, "-1073741510\r\n") // STATUS_CONTROL_C_EXIT
	require.NoError(t, err)
	_, output := r.finish()
	require.Contains(t, output, "did not exit within 10ms; killing the job")
	require.NotContains(t, output, "survived")
}
