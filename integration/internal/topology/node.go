package topology

import (
	"errors"
	"fmt"
	"syscall"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/testkit/redistest"
)

// adminTimeout is the timeout of administrative commands.
const adminTimeout = time.Second

// Node is one server process. It keeps its address across restarts.
type Node struct {
	name   string
	server *redistest.Server
	admin  *redis.Client
}

func newNode(name string, s *redistest.Server) *Node {
	opts := s.Options()
	// Fail fast if the server is paused or down.
	opts.MaxRetries = -1
	opts.DialTimeout, opts.ReadTimeout, opts.WriteTimeout = adminTimeout, adminTimeout, adminTimeout
	opts.DialerRetries = 1
	opts.Protocol = 2
	return &Node{name: name, server: s, admin: redis.NewClient(opts)}
}

// Name returns the node's name in its topology, which also names its log directory.
func (n *Node) Name() string { return n.name }

// Addr is its host:port.
func (n *Node) Addr() string { return n.server.Addr() }

// Pid returns its process ID, or 0 while it is down.
func (n *Node) Pid() int { return n.server.Pid() }

// Log is the path of its log.
func (n *Node) Log() string { return n.server.Log() }

// Server is the process behind it.
func (n *Node) Server() *redistest.Server { return n.server }

// Admin returns a client for inspecting and administering this server. It does not retry, and times out after a
// second. So a test that must pass on a busy machine sends a command that it doesn't repeat through Server().Client.
func (n *Node) Admin() *redis.Client { return n.admin }

// Kill ends the server with SIGKILL. Restart brings it back.
func (n *Node) Kill() { n.server.Kill() }

// Restart starts the server at the same address, killing it first if it is running. It keeps its data only if the
// topology is durable.
func (n *Node) Restart() error { return n.wrap("restart", n.server.TryRestart()) }

// RestartEmpty is Restart without the data, whatever the topology.
func (n *Node) RestartEmpty() error {
	n.server.Kill()
	if err := n.server.Wipe(); err != nil {
		return n.wrap("wipe", err)
	}
	return n.Restart()
}

// Pause pauses the server with SIGSTOP.
func (n *Node) Pause() error { return n.wrap("pause", n.server.TryPause()) }

// Resume continues a paused server.
func (n *Node) Resume() error { return n.wrap("resume", n.server.TryResume()) }

func (n *Node) wrap(what string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("topology: %s %s: %w", what, n.name, err)
}

// CloseClient closes a client whose server may have restarted. Closing a TLS connection writes an alert, which fails if a
// keep-alive has found the server gone. The connection is closed all the same.
func CloseClient(rdb *redis.Client) error {
	err := rdb.Close()
	if errors.Is(err, syscall.EPIPE) || errors.Is(err, syscall.ECONNRESET) {
		return nil
	}
	return err
}

func (n *Node) close() error {
	err := CloseClient(n.admin)
	if n.server.Stop() {
		err = errors.Join(err, fmt.Errorf("%s died by itself:\n%s", n.name, n.server.LogTail()))
	}
	return errors.Join(err, n.server.Wipe())
}
