package wire

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/redis/go-redis/v9"
)

const (
	port = "6379"
	// startTimeout is how long a server may take to start.
	startTimeout = 20 * time.Second
	probeEvery   = 10 * time.Millisecond
)

// Net is a server in its own network namespace, and the links to it. It is safe for concurrent use.
type Net struct {
	dir    string
	cmd    *exec.Cmd
	exited chan struct{}
	steady *Link
	conns  connections

	mu    sync.Mutex
	links []*Link
}

// New starts a server with the given extra arguments and creates a first link, which Steady returns. The caller must
// call Close.
func New(args ...string) (*Net, error) {
	dir, err := os.MkdirTemp("", "wire-")
	if err != nil {
		return nil, fmt.Errorf("wire: %w", err)
	}
	n := &Net{dir: dir, exited: make(chan struct{})}
	if err := n.start(args); err != nil {
		return nil, errors.Join(fmt.Errorf("wire: start a server: %w", err), os.RemoveAll(dir))
	}
	if n.steady, err = n.Link(); err == nil {
		err = n.awaitServer()
	}
	if err != nil {
		return nil, errors.Join(err, errors.New(n.log()), n.Close())
	}
	return n, nil
}

func (n *Net) start(args []string) error {
	bin, err := serverBinary()
	if err != nil {
		return err
	}
	log, err := os.Create(n.logPath())
	if err != nil {
		return err
	}
	defer log.Close() // the server has its own descriptor
	n.cmd = exec.Command(bin, append([]string{
		"--port", port, "--bind", "0.0.0.0", "--protected-mode", "no",
		"--save", "", "--appendonly", "no", "--daemonize", "no", "--dir", n.dir,
	}, args...)...)
	n.cmd.Stdout, n.cmd.Stderr = log, log
	n.cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET, Pdeathsig: syscall.SIGKILL}

	started := make(chan error, 1)
	go func() {
		// The kernel kills the server when the thread that started it ends.
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		err := n.cmd.Start()
		if err == nil {
			// Keep the tests' own load from starving the server. This is skipped if it is not permitted.
			_ = syscall.Setpriority(syscall.PRIO_PROCESS, n.cmd.Process.Pid, -10)
		}
		started <- err
		if err == nil {
			_ = n.cmd.Wait() // "signal: killed" is the usual end
			close(n.exited)
		}
	}()
	return <-started
}

// serverBinary is the server to run: the one that HOLDFAST_REDIS_SERVER names, or what is in PATH.
func serverBinary() (string, error) {
	if name := os.Getenv("HOLDFAST_REDIS_SERVER"); name != "" {
		return exec.LookPath(name)
	}
	if path, err := exec.LookPath("redis-server"); err == nil {
		return path, nil
	}
	return exec.LookPath("valkey-server")
}

func (n *Net) awaitServer() error {
	rdb := redis.NewClient(&redis.Options{Addr: n.steady.Addr()})
	defer rdb.Close()
	ctx, cancel := context.WithTimeout(context.Background(), startTimeout)
	defer cancel()
	tick := time.NewTicker(probeEvery)
	defer tick.Stop()
	for {
		err := rdb.Ping(ctx).Err()
		if err == nil {
			return nil
		}
		select {
		case <-tick.C:
		case <-n.exited:
			return errors.New("wire: the server exited")
		case <-ctx.Done():
			return fmt.Errorf("wire: the server doesn't reply: %w", err)
		}
	}
}

func (n *Net) logPath() string { return filepath.Join(n.dir, "server.log") }

func (n *Net) log() string {
	b, err := os.ReadFile(n.logPath())
	if err != nil {
		return err.Error()
	}
	return string(b)
}

// Steady returns a link for observers, which must not be broken.
func (n *Net) Steady() *Link { return n.steady }

// Close removes the links and stops the server.
func (n *Net) Close() error {
	select {
	case <-n.exited: // the links were removed with its namespace
		return errors.Join(errors.New("wire: the server had died by itself:\n"+n.log()), os.RemoveAll(n.dir))
	default:
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	var lines []string
	for _, l := range n.links {
		lines = append(lines, "link del "+l.dev(here))
	}
	err := errors.Join(run("", lines...), n.cmd.Process.Kill())
	<-n.exited
	return errors.Join(err, os.RemoveAll(n.dir))
}

// there returns the nsenter option that enters the server's namespace.
func (n *Net) there() string { return "--net=/proc/" + strconv.Itoa(n.cmd.Process.Pid) + "/ns/net" }

// run runs ip commands, one per line, here or in the namespace that an nsenter option names.
func run(there string, lines ...string) error {
	words := []string{"ip", "-batch", "-"}
	if there != "" {
		words = append([]string{"nsenter", there}, words...)
	}
	cmd := exec.Command(words[0], words[1:]...)
	cmd.Stdin = strings.NewReader(strings.Join(lines, "\n") + "\n")
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("wire: %q: %w: %s", lines, err, bytes.TrimSpace(out))
	}
	return nil
}
