package redistest

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net/url"
	"os"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
)

const (
	startTimeout = Hang
	portAttempts = 20
)

// Server is one server process. Its address stays the same across Kill and Restart, and no other test gets it in
// between. Its methods are safe for concurrent use.
type Server struct {
	tb       testing.TB // nil for a server of StartMain
	bin      string
	dir      string
	args     []string
	password string
	tls      *tls.Config // nil unless it accepts only TLS; see TLSArgs
	reservation

	life sync.Mutex // one Kill or Restart at a time
	proc atomic.Pointer[process]
}

// Start starts a server with the given extra arguments and returns once it responds. It fails the test if there is
// no binary or the server does not start. The server is stopped when the test ends. If the test failed or the
// server crashed, the end of the server's log is added to the test's output.
//
// A password passed with --requirepass is included in Options and URL.
func Start(tb testing.TB, args ...string) *Server {
	tb.Helper()
	return startAt(tb, tempDir(tb), plainArgs(args))
}

// MakeDir creates a directory for a server, on a memory file system if there is one. Cluster nodes sync their
// configuration to disk, which can take many seconds on a busy machine.
func MakeDir() (string, error) {
	dir, err := os.MkdirTemp("/dev/shm", "redistest-")
	if err != nil {
		dir, err = os.MkdirTemp("", "redistest-")
	}
	if err != nil {
		return "", fmt.Errorf("redistest: %w", err)
	}
	return dir, nil
}

// tempDir returns a directory for a server that is removed when the test ends.
func tempDir(tb testing.TB) string {
	tb.Helper()
	dir, err := MakeDir()
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() {
		if err := os.RemoveAll(dir); err != nil {
			tb.Error("redistest:", err)
		}
	})
	return dir
}

// startAt starts a server in dir and ties it to the test.
func startAt(tb testing.TB, dir string, args []string) *Server {
	tb.Helper()
	s, err := start("", dir, args)
	if err != nil {
		tb.Fatal(err)
	}
	s.tb = tb
	tb.Cleanup(func() {
		died := s.stop()
		if died {
			tb.Logf("redistest: server %s died during the test", s.Addr())
		}
		if died || tb.Failed() {
			tb.Logf("redistest: log of server %s:\n%s", s.Addr(), s.logTail())
		}
	})
	return s
}

// StartMain is Start for TestMain, so that the tests of one package can share a
// server. The caller runs stop after the tests; os.Exit skips deferred calls.
//
//	//go:noinline
//	func TestMain(m *testing.M) {
//		srv, stop, err := redistest.StartMain()
//		if err != nil {
//			log.Fatal(err)
//		}
//		shared = srv
//		code := m.Run()
//		stop()
//		os.Exit(code)
//	}
func StartMain(args ...string) (srv *Server, stop func(), err error) {
	dir, err := MakeDir()
	if err != nil {
		return nil, nil, err
	}
	s, err := start("", dir, plainArgs(args))
	if err != nil {
		return nil, nil, errors.Join(err, os.RemoveAll(dir))
	}
	return s, sync.OnceFunc(func() {
		if s.stop() {
			fmt.Fprintf(os.Stderr, "redistest: server %s died during the tests:\n%s\n", s.Addr(), s.logTail())
		}
		if err := os.RemoveAll(dir); err != nil {
			fmt.Fprintln(os.Stderr, "redistest:", err)
		}
	}), nil
}

// plainArgs returns the arguments of a server that is not a sentinel.
func plainArgs(extra []string) []string {
	return append([]string{"--save", "", "--appendonly", "no", "--daemonize", "no"}, extra...)
}

// start runs a server in dir on a free port. If a program other than a test takes the port before the server binds it, start
// tries another. An empty bin means the result of findBinary.
func start(bin, dir string, args []string) (*Server, error) {
	if bin == "" {
		var err error
		if bin, err = findBinary(); err != nil {
			return nil, err
		}
	}
	var err error
	s := &Server{bin: bin, dir: dir, args: args, password: argValue(args, "--requirepass")}
	if s.tls, err = tlsConfigFor(args); err != nil {
		return nil, err
	}
	for range portAttempts {
		if s.reservation, err = reserveAny(); err != nil {
			return nil, err
		}
		if err = s.launch(time.Now().Add(startTimeout)); err == nil {
			return s, nil
		}
		s.release()
		if !errors.Is(err, errPortTaken) {
			break
		}
	}
	return nil, fmt.Errorf("redistest: start %s %q: %w\n%s", bin, args, err, s.logTail())
}

// launch starts the process on s.port and waits until it responds.
func (s *Server) launch(deadline time.Time) error {
	argv := append([]string{}, s.args...)
	portFlag := "--port"
	if s.tls != nil {
		argv, portFlag = append(argv, "--port", "0"), "--tls-port"
	}
	argv = append(argv, portFlag, strconv.Itoa(s.port), "--bind", "127.0.0.1", "--dir", s.dir)
	p, err := startProcess(s.bin, argv, s.logPath())
	if err != nil {
		return err
	}
	if err := awaitReady(p, s.Options(), deadline); err != nil {
		p.kill()
		return err
	}
	s.proc.Store(p)
	return nil
}

// stop terminates the process permanently and reports whether it had already died.
func (s *Server) stop() (died bool) {
	s.life.Lock()
	defer s.life.Unlock()
	defer s.release()
	return s.proc.Load().kill()
}

// Addr is the server's host:port.
func (s *Server) Addr() string { return loopback(s.port) }

// URL is the server's redis:// URL, for redis.ParseURL.
func (s *Server) URL() string {
	u := url.URL{Scheme: "redis", Host: s.Addr(), Path: "/0"}
	if s.password != "" {
		u.User = url.UserPassword("", s.password)
	}
	return u.String()
}

// Options returns the go-redis defaults with the server's address and password. The caller may modify the result.
func (s *Server) Options() *redis.Options {
	return &redis.Options{Addr: s.Addr(), Password: s.password, TLSConfig: s.tls, ContextTimeoutEnabled: true}
}

// Client returns a new client that is closed when the test ends. Its read timeout is Hang, unless a mod changes that
// or other options.
func (s *Server) Client(tb testing.TB, mod ...func(*redis.Options)) *redis.Client {
	tb.Helper()
	opts := s.Options()
	opts.ReadTimeout = Hang
	for _, m := range mod {
		m(opts)
	}
	rdb := redis.NewClient(opts)
	closeAtEnd(tb, rdb)
	return rdb
}

// closeAtEnd closes c in the test's cleanup; the test may have closed it before.
func closeAtEnd(tb testing.TB, c interface{ Close() error }) {
	tb.Cleanup(func() {
		if err := c.Close(); err != nil && !errors.Is(err, redis.ErrClosed) {
			tb.Errorf("redistest: close client: %v", err)
		}
	})
}

// Pid returns the process ID, or 0 if the server is not running.
func (s *Server) Pid() int {
	if p := s.proc.Load(); p.running() {
		return p.pid()
	}
	return 0
}

// Kill sends SIGKILL to the server and waits for it to exit. Its data is lost. Kill does nothing if the server is
// not running.
func (s *Server) Kill() {
	s.life.Lock()
	defer s.life.Unlock()
	s.proc.Load().kill()
}

// Restart starts the server again on the same port and returns once it responds. The server is empty unless
// persistence is configured. A running server is killed first. On failure Restart marks the test as failed, or
// panics for a server from StartMain.
func (s *Server) Restart() { s.fail("restart", s.TryRestart()) }

// TryRestart is like Restart but returns the error.
func (s *Server) TryRestart() error {
	s.life.Lock()
	defer s.life.Unlock()
	s.proc.Load().kill()

	// The port is fixed now, so wait if a program other than a test has taken it.
	tick := time.NewTicker(probeEvery)
	defer tick.Stop()
	deadline := time.Now().Add(startTimeout)
	for {
		err := s.launch(deadline)
		if !errors.Is(err, errPortTaken) || !time.Now().Before(deadline) {
			return err
		}
		<-tick.C
	}
}

// Pause freezes the server with SIGSTOP and returns once it has stopped. Connections stay open and the kernel
// accepts new ones, but no command gets a reply. On failure Pause marks the test as failed, or panics for a server
// from StartMain.
func (s *Server) Pause() { s.fail("pause", s.TryPause()) }

// TryPause is like Pause but returns the error.
func (s *Server) TryPause() error { return s.proc.Load().pause() }

// Resume continues a paused server, which then processes the commands sent in the meantime.
func (s *Server) Resume() { s.fail("resume", s.TryResume()) }

// TryResume is like Resume but returns the error.
func (s *Server) TryResume() error { return s.proc.Load().resume() }

// fail uses Errorf rather than Fatal, because faults are often injected from other goroutines.
func (s *Server) fail(what string, err error) {
	if err == nil {
		return
	}
	msg := fmt.Sprintf("redistest: %s %s: %v", what, s.Addr(), err)
	if s.tb == nil {
		panic(msg)
	}
	s.tb.Errorf("%s", msg)
}
