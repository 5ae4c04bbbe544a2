package redistest

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
)

// Launch is Start without a test, for programs and for multi-server topologies. The caller must call Stop.
//
// bin is the server binary; if it is empty, Launch uses the same one as Start. dir must exist and belong to this
// server alone. It holds the log (server.log), the configuration file and any persisted data, and is not removed.
// conf holds lines for the configuration file. The server can rewrite that file, so later changes, such as a new
// master, can survive a restart. args override the file and cannot be changed later.
func Launch(bin, dir string, conf []string, args ...string) (*Server, error) {
	lines := append([]string{`save ""`, "appendonly no", "daemonize no"}, conf...)
	path := filepath.Join(dir, "server.conf")
	if err := os.WriteFile(path, []byte(strings.Join(lines, "\n")+"\n"), 0o600); err != nil {
		return nil, fmt.Errorf("redistest: %w", err)
	}
	return start(bin, dir, append([]string{path}, args...))
}

// LaunchSentinel is Launch for a sentinel.
func LaunchSentinel(bin, dir string, w Watch) (*Server, error) {
	args, err := sentinelArgs(dir, w)
	if err != nil {
		return nil, fmt.Errorf("redistest: %w", err)
	}
	return start(bin, dir, args)
}

// Stop terminates the server permanently and reports whether it had already died on its own.
func (s *Server) Stop() (died bool) { return s.stop() }

// Log returns the path of the log, which covers all runs of the server.
func (s *Server) Log() string { return s.logPath() }

// LogTail returns the end of the log.
func (s *Server) LogTail() string { return s.logTail() }

// Wipe deletes the persisted data of a stopped server, so that it restarts empty. A cluster node keeps its cluster
// configuration.
func (s *Server) Wipe() error {
	s.life.Lock()
	defer s.life.Unlock()
	if s.proc.Load().running() {
		return errors.New("redistest: wipe: the server runs")
	}
	return s.wipe()
}

func (s *Server) wipe() error {
	err := os.Remove(filepath.Join(s.dir, "dump.rdb"))
	if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	if e := os.Remove(filepath.Join(s.dir, "appendonly.aof")); !errors.Is(e, fs.ErrNotExist) { // Redis 6
		err = errors.Join(err, e)
	}
	return errors.Join(err, os.RemoveAll(filepath.Join(s.dir, "appendonlydir")))
}
