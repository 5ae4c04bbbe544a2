//go:build unix

package scenario

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/integration/internal/topology"
	"github.com/holdfast-go/holdfast/internal/testkit/clienttest"
	"github.com/holdfast-go/holdfast/internal/testkit/locktest"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// childEnv makes the test binary a holder to be paused. Its value is the name of the lock and the endpoint as JSON.
const childEnv = "HOLDFAST_SCENARIO_HOLDER"

const (
	stoppedLease = time.Second
	stoppedFor   = 2 * stoppedLease
)

// Child must be called first in TestMain. In the child process of Stopped, it runs the holder and does not return.
func Child() {
	name, endpoint, ok := strings.Cut(os.Getenv(childEnv), " ")
	if !ok {
		return
	}
	if err := hold(name, endpoint); err != nil {
		fmt.Println("failed:", err)
		os.Exit(1)
	}
	os.Exit(0)
}

// hold is the child, which is paused for longer than its lease.
func hold(name, endpoint string) error {
	var e topology.Endpoint
	if err := json.Unmarshal([]byte(endpoint), &e); err != nil {
		return err
	}
	c, err := holdfast.New(e.Client(), clienttest.Options(holdfast.WithLease(stoppedLease))...)
	if err != nil {
		return err
	}
	return errors.Join(locktest.HoldThroughStop(c.Lock(name), stoppedFor), c.Close())
}

// Stopped pauses a process for longer than its lease. Its first check must show the loss, and the next holder must be
// unaffected. TestMain must call Child.
func (p Place) Stopped(t *testing.T) {
	endpoint, err := json.Marshal(p.Endpoint)
	require.NoError(t, err)
	name := strings.ReplaceAll(t.Name(), " ", "-")
	cmd := exec.Command(os.Args[0])
	cmd.Env = append(os.Environ(), childEnv+"="+name+" "+string(endpoint))
	cmd.Stderr = os.Stderr
	stdin, err := cmd.StdinPipe()
	require.NoError(t, err)
	out, err := cmd.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, cmd.Start())
	defer func() {
		_ = stdin.Close()
		_ = cmd.Process.Kill() // it has ended already, if all went well
		_ = cmd.Wait()         // the exit status means nothing here
	}()
	lines := bufio.NewScanner(out)
	says := func(want string) {
		t.Helper()
		require.True(t, lines.Scan(), "the process has ended")
		require.Equal(t, want, lines.Text())
	}
	says("held")
	require.NoError(t, cmd.Process.Signal(syscall.SIGSTOP))
	h, err := p.Connect(t).Lock(name).TryLock(t.Context(), holdfast.Wait(redistest.Hang))
	require.NoError(t, err, "the lease of a stopped process doesn't end")
	time.Sleep(stoppedFor) // real time: the child recognizes the pause by its length
	require.NoError(t, cmd.Process.Signal(syscall.SIGCONT))
	says("true true") // the first check of the context
	says("true true") // the unlock
	require.NoError(t, h.Unlock(t.Context()), "the other's hold was touched")
}
