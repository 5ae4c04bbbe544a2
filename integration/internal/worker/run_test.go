package worker

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast/integration/internal/history"
	"github.com/holdfast-go/holdfast/integration/internal/register"
	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// party is a group of processes on one server.
type party struct {
	*testing.T
	dir   string
	paths []string
	all   []*client
}

type client struct {
	*exec.Cmd
	in   io.WriteCloser
	says bytes.Buffer
}

// begin starts n processes.
func begin(t *testing.T, n int) *party {
	t.Helper()
	require.NoError(t, redistest.For(t).Client(t).FlushAll(t.Context()).Err())
	guarded, err := register.Listen()
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, guarded.Close()) })
	p, epoch := &party{T: t, dir: t.TempDir()}, history.Now()
	for i := range n {
		c := Config{
			Process: i + 1, Seed: 1, Goroutines: 8, Addrs: []string{redistest.For(t).Addr()}, Epoch: epoch,
			History: filepath.Join(p.dir, fmt.Sprintf("%d.jsonl", i+1)),
			Lease:   time.Second, Generation: time.Second, Register: guarded.Addr(),
			CommandTimeout: redistest.Hang, ReadTimeout: redistest.Hang / 2,
		}
		cmd := &client{Cmd: exec.CommandContext(t.Context(), os.Args[0])}
		cmd.Env = append(os.Environ(), asWorker+"=1")
		cmd.Stdout, cmd.Stderr = &cmd.says, &cmd.says
		cmd.in, err = cmd.StdinPipe()
		require.NoError(t, err)
		require.NoError(t, cmd.Start())
		require.NoError(t, json.NewEncoder(cmd.in).Encode(c))
		p.paths, p.all = append(p.paths, c.History), append(p.all, cmd)
	}
	return p
}

// end waits for a process that was asked to stop.
func (p *party) end(c *client) {
	p.Helper()
	require.NoError(p, c.Wait(), c.says.String())
}

// await waits until the calls that the processes have recorded satisfy cond.
func (p *party) await(what string, cond func([]history.Op) bool) {
	p.Helper()
	redistest.Eventually(p, func() bool {
		h, err := history.Load(p.paths...)
		return err == nil && cond(h.Ops)
	}, "%s", what)
}

// awaitCalls waits until a process has completed 100 calls that began after since.
func (p *party) awaitCalls(process int, since int64) {
	p.Helper()
	p.await("the process makes calls", func(ops []history.Op) bool {
		return len(slices.DeleteFunc(ops, func(op history.Op) bool {
			return op.Process != process || op.Start < since || op.Outcome != history.Done
		})) >= 100
	})
}

// history returns the records of all processes, with the final permit counts.
func (p *party) history() *history.History {
	p.Helper()
	h, err := history.Load(p.paths...)
	require.NoError(p, err)
	last := filepath.Join(p.dir, "0.jsonl")
	w, err := history.Create(last, history.Judge)
	require.NoError(p, err)
	require.NoError(p, Conserve(p.Context(), Config{Addrs: []string{redistest.For(p).Addr()}, Lease: time.Second}, h, w))
	require.NoError(p, w.Close())
	h, err = history.Load(append(p.paths, last)...)
	require.NoError(p, err)
	return h
}

// check fails the test for every violation.
func check(t *testing.T, h *history.History) history.Verdict {
	t.Helper()
	v := history.Check(h, history.Options{})
	t.Log(v)
	for _, x := range v.Violations {
		t.Error(x)
	}
	return v
}

// Two processes without faults violate nothing and use all primitives. One is stopped through its input, the other by
// a signal.
func TestTwoProcesses(t *testing.T) {
	p := begin(t, 2)
	p.await("both processes work, all kinds are used, and a waiter of a fair lock is seen in its queue", func(ops []history.Op) bool {
		processes, kinds, queued := make(map[int]bool), make(map[history.Kind]bool), false
		for _, op := range ops {
			queued = queued || op.Queue != 0
			if op.Outcome == history.Done {
				processes[op.Process], kinds[op.Kind] = true, true
			}
		}
		isUnused := func(k history.Kind) bool { return !kinds[k] }
		return len(processes) == 2 && queued && kinds[history.Register] && !slices.ContainsFunc(All, isUnused)
	})
	require.NoError(t, p.all[0].in.Close())
	require.NoError(t, p.all[1].Process.Signal(syscall.SIGTERM))
	p.end(p.all[0])
	p.end(p.all[1])

	h := p.history()
	v := check(t, h)
	require.Zero(t, v.Open)
	require.Len(t, h.Reports, 2)
}

// A killed process leaves open calls and leaks its plain permits. Everything else that it held expires.
func TestKilledProcess(t *testing.T) {
	p := begin(t, 2)
	victim := 1
	p.awaitCalls(victim, 0)
	path := filepath.Join(p.dir, "nemesis.jsonl")
	w, err := history.Create(path, history.Judge)
	require.NoError(t, err)
	w.Begins(history.Event{What: "kill", Process: &victim, Killed: true})
	require.NoError(t, w.Close())
	require.NoError(t, p.all[0].Process.Kill())
	require.Error(t, p.all[0].Wait())
	p.awaitCalls(2, history.Now())
	require.NoError(t, p.all[1].in.Close())
	p.end(p.all[1])

	p.paths = append(p.paths, path)
	h := p.history()
	check(t, h)
	require.Len(t, h.Reports, 1)
}

// An invalid Config is rejected before any work starts.
func TestConfig(t *testing.T) {
	for want, c := range map[string]Config{
		"no address":        {History: "h"},
		"no file":           {Addrs: []string{"a"}},
		"nobody knows":      {Addrs: []string{"a"}, History: "h", Kinds: []history.Kind{"door"}},
		"-1 goroutines":     {Addrs: []string{"a"}, History: "h", Goroutines: -1},
		"topology \"ring\"": {Addrs: []string{"a"}, History: filepath.Join(t.TempDir(), "h"), Topology: "ring"},
	} {
		require.ErrorContains(t, Run(t.Context(), c), want)
	}
}
