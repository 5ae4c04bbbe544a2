package redistest

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
)

const masterName = "holdfast-master"

// Sentinel is a master server and one sentinel that watches it.
type Sentinel struct {
	master   *Server
	sentinel *Server
}

// StartSentinel starts a master with the given extra arguments, and a sentinel that monitors it. There is no
// replica, so no failover is possible. The master counts as down only after Hang.
func StartSentinel(tb testing.TB, args ...string) *Sentinel {
	tb.Helper()
	master := Start(tb, args...)
	dir := tempDir(tb)
	argv, err := sentinelArgs(dir, Watch{Master: master, Quorum: 1, DownAfter: Hang})
	if err != nil {
		tb.Fatal(err)
	}
	return &Sentinel{master: master, sentinel: startAt(tb, dir, argv)}
}

// Watch configures what a sentinel monitors.
type Watch struct {
	Master    *Server
	Quorum    int           // how many sentinels must agree that the master is down
	DownAfter time.Duration // how long the master may be unresponsive
	Failover  time.Duration // failover timeout; a retry waits twice as long. 0 means the server's default
}

// sentinelArgs writes a sentinel's configuration file and returns its command-line arguments.
func sentinelArgs(dir string, w Watch) ([]string, error) {
	host, port, err := net.SplitHostPort(w.Master.Addr())
	if err != nil {
		return nil, err
	}
	lines := []string{
		fmt.Sprintf("sentinel monitor %s %s %s %d", masterName, host, port, w.Quorum),
		fmt.Sprintf("sentinel down-after-milliseconds %s %d", masterName, w.DownAfter.Milliseconds()),
	}
	if w.Failover > 0 {
		lines = append(lines, fmt.Sprintf("sentinel failover-timeout %s %d", masterName, w.Failover.Milliseconds()))
	}
	if w.Master.password != "" {
		lines = append(lines, fmt.Sprintf("sentinel auth-pass %s %s", masterName, w.Master.password))
	}
	// The sentinel rewrites this file, so it needs its own directory.
	conf := filepath.Join(dir, "sentinel.conf")
	if err := os.WriteFile(conf, []byte(strings.Join(lines, "\n")+"\n"), 0o600); err != nil {
		return nil, err
	}
	args := []string{conf, "--sentinel"}
	if w.Master.tls != nil {
		args = append(args, TLSArgs(argValue(w.Master.args, "--tls-cert-file"))...)
	}
	return args, nil
}

// MasterName is the name under which the sentinel knows the master.
func (s *Sentinel) MasterName() string { return masterName }

// SentinelAddr is the sentinel's host:port.
func (s *Sentinel) SentinelAddr() string { return s.sentinel.Addr() }

// Master is the server that holds the data.
func (s *Sentinel) Master() *Server { return s.master }

// Server is the sentinel's own process.
func (s *Sentinel) Server() *Server { return s.sentinel }

// Client returns a failover client that is closed when the test ends. Each mod may change its options.
func (s *Sentinel) Client(tb testing.TB, mod ...func(*redis.FailoverOptions)) *redis.Client {
	tb.Helper()
	opts := &redis.FailoverOptions{
		MasterName:    masterName,
		SentinelAddrs: []string{s.SentinelAddr()},
		Password:      s.master.password,
		ReadTimeout:   Hang,
	}
	for _, m := range mod {
		m(opts)
	}
	rdb := redis.NewFailoverClient(opts)
	closeAtEnd(tb, rdb)
	return rdb
}
