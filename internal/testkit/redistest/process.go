package redistest

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"sync/atomic"
)

const (
	binaryEnv = "HOLDFAST_REDIS_SERVER"
	tailBytes = 4096
)

var (
	errPortTaken = errors.New("another process has the port")
	errExited    = errors.New("the server exited")
	errNoProcess = errors.New("the server is not running")
)

// process is one run of the server binary.
type process struct {
	cmd    *exec.Cmd
	log    string
	logAt  int64         // offset of this run in the log
	exited chan struct{} // closed once the process was waited for
	killed atomic.Bool   // kill was called
}

// findBinary returns the server's path, or an error that says what to install.
func findBinary() (string, error) {
	if name := os.Getenv(binaryEnv); name != "" {
		path, err := exec.LookPath(name)
		if err != nil {
			return "", fmt.Errorf("redistest: the server that %s names: %w", binaryEnv, err)
		}
		return path, nil
	}
	for _, name := range []string{"redis-server", "valkey-server"} {
		if path, err := exec.LookPath(name); err == nil {
			return path, nil
		}
	}
	return "", fmt.Errorf("redistest: neither redis-server nor valkey-server is in PATH: install one "+
		"(Debian and Ubuntu: apt-get install redis-server; macOS: brew install redis) or name one in %s", binaryEnv)
}

// startProcess runs bin and appends its output to the file log.
func startProcess(bin string, argv []string, log string) (*process, error) {
	out, err := os.OpenFile(log, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return nil, err
	}
	defer out.Close() // the child has its own descriptor
	at, err := out.Seek(0, 2)
	if err != nil {
		return nil, err
	}

	cmd := exec.Command(bin, argv...)
	cmd.Stdout, cmd.Stderr = out, out
	cmd.SysProcAttr = dieWithParent()
	p := &process{cmd: cmd, log: log, logAt: at, exited: make(chan struct{})}

	started := make(chan error, 1)
	go func() {
		// The kernel sends the parent-death signal when the forking thread exits, so keep this thread for as long
		// as the server runs.
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		err := cmd.Start()
		started <- err
		if err != nil {
			return
		}
		_ = cmd.Wait() // usually "signal: killed"
		close(p.exited)
	}()
	if err := <-started; err != nil {
		return nil, err
	}
	return p, nil
}

func (p *process) pid() int { return p.cmd.Process.Pid }

func (p *process) running() bool {
	select {
	case <-p.exited:
		return false
	default:
		return true
	}
}

// kill kills the process, waits for it, and reports whether it had already died on its own. SIGKILL also kills a
// stopped process.
func (p *process) kill() (died bool) {
	died = !p.running() && !p.killed.Load()
	p.killed.Store(true)
	_ = p.cmd.Process.Kill() // fails only if it has already exited
	<-p.exited
	return died
}

// output returns the end of this run's output.
func (p *process) output() []byte { return readTail(p.log, p.logAt, 64*tailBytes) }

// portTaken reports whether this run ended because its port was in use.
func (p *process) portTaken() bool {
	return bytes.Contains(p.output(), []byte("Address already in use"))
}

func (s *Server) logPath() string { return filepath.Join(s.dir, "server.log") }

// logTail returns the end of the log of all runs.
func (s *Server) logTail() string { return string(readTail(s.logPath(), 0, tailBytes)) }

// readTail returns the last limit bytes of a file, starting no earlier than offset from. It is only for messages,
// so it returns a read error as text.
func readTail(path string, from, limit int64) []byte {
	b, err := os.ReadFile(path)
	if err != nil {
		return []byte(err.Error())
	}
	b = b[min(from, int64(len(b))):]
	return b[max(0, int64(len(b))-limit):]
}

// argValue returns the argument that follows name in args, or "".
func argValue(args []string, name string) string {
	for i, a := range args[:max(0, len(args)-1)] {
		if a == name {
			return args[i+1]
		}
	}
	return ""
}
