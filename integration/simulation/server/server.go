// Package server is a Redis in memory for a testing/synctest bubble: miniredis, on the
// bubble's clock, with a way of its own to run scripts.
//
// miniredis makes a new Lua for every script it runs, and spends most of its time on
// that. Here interpreters are used again, by all servers. What scripts see, and what is
// made of their errors, is as in Redis 7.
package server

import (
	"bufio"
	"bytes"
	"crypto/sha1"
	"encoding/hex"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/alicebob/miniredis/v2"
	mini "github.com/alicebob/miniredis/v2/server"
)

// Server runs one command after the other, a script as one of them. Its time is the
// bubble's, or is off by some.
type Server struct {
	mini       *miniredis.Miniredis
	dispatcher *mini.Server // of mini, which forgets it at Close while commands may still run
	messages   atomic.Int64 // see Messages
	acl        acl

	busy    sync.Mutex                // one command at a time
	current atomic.Pointer[mini.Peer] // whose command runs
	caller  *mini.Peer                // whose command or script runs
	inner   *inner                    // for the commands of scripts
	after   func(command []string)    // see AfterCommand
	replica *Replica                  // nil if it has none

	restarts  int // guarded by busy, like startedAt
	startedAt time.Time

	mu       sync.Mutex
	off      time.Duration     // of its clock
	wasMoved bool              // MoveClock has been called
	scripts  map[string]string // by hash
	isClosed bool

	// See speed.go.
	scriptTime, handshakeTime time.Duration
	idleAt, agedAt            time.Time
}

// New starts a server, without a port.
func New() (*Server, error) {
	s := &Server{mini: miniredis.NewMiniRedis(), inner: newInner(), scripts: make(map[string]string), startedAt: time.Now()}
	s.mini.ClockTTL(true)
	first, err := s.mini.Dial()
	if err != nil {
		return nil, err
	}
	s.dispatcher = s.mini.Server()
	s.dispatcher.SetPreHook(s.hook)
	return s, first.Close()
}

// Close ends the server. Its connections end with it.
func (s *Server) Close() {
	s.mu.Lock()
	s.isClosed = true
	s.mu.Unlock()
	s.mini.Close()
}

// Serve takes the server's end of a connection. After Close it closes the connection: go-redis dials in the background,
// so a dial may end after its client was closed.
func (s *Server) Serve(c net.Conn) {
	s.bookHandshake()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.isClosed {
		_ = c.Close() // a simulated connection returns no error
		return
	}
	s.dispatcher.ServeConn(countingConn{&bookingConn{Conn: c, server: s}, &s.messages})
}

// Messages returns the number of pub/sub messages that the server has sent: one for each subscriber of each PUBLISH.
func (s *Server) Messages() int64 { return s.messages.Load() }

// countingConn counts the pub/sub messages that are written to a connection.
type countingConn struct {
	net.Conn
	messages *atomic.Int64
}

var messageHeader = []byte("3\r\n$7\r\nmessage\r\n") // after * in RESP2, and > in RESP3

func (c countingConn) Write(p []byte) (int, error) {
	c.messages.Add(int64(bytes.Count(p, messageHeader)))
	return c.Conn.Write(p)
}

// Restart gives the server a new run ID and uptime, and empties its cache of scripts. It keeps the data. The caller cuts the
// clients' connections.
func (s *Server) Restart() {
	s.Exclusively(func() { s.restarts, s.startedAt = s.restarts+1, time.Now() })
	s.Run([]string{"SCRIPT", "FLUSH"})
}

// hook runs before every command, those of scripts included, and in its place.
func (s *Server) hook(c *mini.Peer, cmd string, args ...string) bool {
	caller := c
	if c == s.inner.peer {
		caller = s.caller
	}
	if s.acl.intercepts(c, caller, cmd, args) {
		return true
	}
	if c == s.inner.peer || c == s.current.Load() {
		return false // it is done as usual
	}
	if cmd == "WAIT" && len(args) == 2 {
		s.wait(c, args)
		return true
	}
	s.busy.Lock()
	defer s.busy.Unlock()
	s.caller = c
	s.setClock()
	s.ageKeysLocked()
	call := func(args []string) (any, error) { return s.inner.run(s.dispatcher, args) }
	if s.replica != nil {
		call = s.replica.recordLocked(c, call)
	}
	switch {
	case cmd == "INFO" && len(args) == 1 && strings.EqualFold(args[0], "replication"):
		c.WriteBulk(s.infoReplicationLocked())
		return true
	case cmd == "INFO" && len(args) == 1 && strings.EqualFold(args[0], "server"):
		c.WriteBulk(fmt.Sprintf("# Server\r\nrun_id:%040d\r\nuptime_in_seconds:%d\r\n", s.restarts, time.Since(s.startedAt)/time.Second))
		return true
	case cmd == "EVAL" && len(args) > 1:
		eval(c, args[0], s.Load(args[0]), args[1:], call)
	case cmd == "EVALSHA" && len(args) > 1:
		if script := s.script(args[0]); script != "" {
			eval(c, script, args[0], args[1:], call)
		} else {
			c.WriteError("NOSCRIPT No matching script. Please use EVAL.")
		}
	case cmd == "SCRIPT" && len(args) == 2 && strings.EqualFold(args[0], "LOAD"):
		c.WriteBulk(s.Load(args[1]))
	case cmd == "SCRIPT":
		s.forget()
		c.WriteOK()
	default:
		s.current.Store(c)
		s.dispatcher.Dispatch(c, append([]string{cmd}, args...))
		s.current.Store(nil)
	}
	if s.after != nil {
		s.after(append([]string{cmd}, args...))
	}
	return true
}

// AfterCommand registers f to be called after every command, before the next one starts. A script
// counts as one command. f may read DB and Now, but must not run commands.
func (s *Server) AfterCommand(f func(command []string)) {
	s.Exclusively(func() { s.after = f })
}

// Exclusively calls f while no command runs. f must not run commands.
func (s *Server) Exclusively(f func()) {
	s.busy.Lock()
	defer s.busy.Unlock()
	f()
}

// Now returns the time on the server's clock.
func (s *Server) Now() time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	return time.Now().Add(s.off)
}

// setClock sets the clock of a server that is off: between two settings time stands
// still in miniredis.
func (s *Server) setClock() {
	s.mu.Lock()
	off, wasMoved := s.off, s.wasMoved
	s.mu.Unlock()
	if wasMoved { // even if it is right again
		s.mini.SetTime(time.Now().Add(off))
	}
}

// DB is what the server has now.
func (s *Server) DB() *miniredis.RedisDB {
	s.setClock()
	return s.mini.DB(0)
}

// List is a list that the server has; nil: none.
func (s *Server) List(key string) []string {
	if db := s.DB(); db.Exists(key) {
		all, err := db.List(key)
		if err == nil {
			return all
		}
	}
	return nil
}

// Run executes a command that comes on a connection of its own, which is gone already.
func (s *Server) Run(args []string) {
	s.dispatcher.Dispatch(mini.NewPeer(bufio.NewWriter(io.Discard)), args)
}

// MoveClock moves the server's clock. Keys end at a moment on that clock.
func (s *Server) MoveClock(d time.Duration) {
	s.busy.Lock()
	defer s.busy.Unlock()
	db := s.DB()
	s.mu.Lock()
	s.off, s.wasMoved = s.off+d, true
	s.mu.Unlock()
	if d < 0 { // miniredis counts how long they live, which is no moment
		for _, key := range db.Keys() {
			if ttl := db.TTL(key); ttl > 0 {
				db.SetTTL(key, ttl-d)
			}
		}
	}
	s.mini.SetTime(time.Now().Add(s.off))
}

func hash(script string) string {
	sum := sha1.Sum([]byte(script))
	return hex.EncodeToString(sum[:])
}

// hashes maps each script that was loaded to its hash. Thousands of servers load all scripts of the library.
var hashes sync.Map

// Load is SCRIPT LOAD. It returns the script's hash.
func (s *Server) Load(script string) (sha string) {
	known, ok := hashes.Load(script)
	if !ok {
		known, _ = hashes.LoadOrStore(script, hash(script))
	}
	sha = known.(string)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.scripts[sha] = script
	return sha
}

func (s *Server) forget() {
	s.mu.Lock()
	defer s.mu.Unlock()
	clear(s.scripts)
}

func (s *Server) script(sha string) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.scripts[sha]
}

// Describe is a command in a few words: what its script is called, and its arguments.
func Describe(args []string) string {
	if !IsScript(args) || len(args) < 3 {
		return short(args)
	}
	sha := args[1]
	if strings.EqualFold(args[0], "EVAL") {
		sha = hash(args[1])
	}
	if title, ok := titles.Load(sha); ok {
		sha = title.(string)
	}
	return sha + " " + short(args[3:])
}

func short(args []string) string {
	var b strings.Builder
	for _, a := range args {
		if len(a) > 60 {
			a = a[:60] + "…"
		}
		b.WriteString(" " + a)
	}
	return strings.TrimSpace(b.String())
}

// IsScript reports whether a command runs a script.
func IsScript(args []string) bool {
	return len(args) > 0 && (strings.EqualFold(args[0], "EVAL") || strings.EqualFold(args[0], "EVALSHA"))
}
