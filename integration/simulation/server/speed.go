package server

import (
	"bytes"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-go/holdfast/internal/conn/script"
	_ "github.com/holdfast-go/holdfast/internal/engine/numbered" // has the script of CleanupCost
)

// expiryStep is how often a server of finite speed ages its keys. miniredis visits every key for that, which would
// take most of the time of a test with many names.
const expiryStep = 100 * time.Millisecond

// CleanupCost is the time of the script that deletes a client's record of a name, as a part of that of other scripts.
// Redis needs 36,000 instructions for it, and about 200,000 to acquire or release a permit.
const CleanupCost = 0.2

// SetScriptTime gives the server a finite speed: it runs one script at a time, each for d; see CleanupCost. Like Redis, it serves what
// it has read from one connection before it turns to the next. The expiry of keys is then exact only to 100 ms.
func (s *Server) SetScriptTime(d time.Duration) {
	s.mini.ClockTTL(false)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.scriptTime, s.agedAt = d, time.Now()
}

// SetHandshakeTime makes each new connection cost the server d, as a TLS handshake does. The client's dial doesn't wait for
// that, but its first command does.
func (s *Server) SetHandshakeTime(d time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.handshakeTime = d
}

// bookHandshake reserves the server for a new connection.
func (s *Server) bookHandshake() {
	s.mu.Lock()
	d := s.handshakeTime
	s.mu.Unlock()
	s.book(0, d)
}

// Stall keeps the server from running commands for d, as a slow command of another client does. It doesn't block, and
// returns when the stall ends.
func (s *Server) Stall(d time.Duration) time.Time { return s.book(0, d) }

// book reserves the server for some scripts and for extra, and returns when that ends.
func (s *Server) book(scripts float64, extra time.Duration) time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	if now := time.Now(); s.idleAt.Before(now) {
		s.idleAt = now
	}
	s.idleAt = s.idleAt.Add(time.Duration(scripts*float64(s.scriptTime)) + extra)
	return s.idleAt
}

// ageKeysLocked shortens the keys' times to live if the server has a finite speed. It needs the mutex busy.
func (s *Server) ageKeysLocked() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if age := time.Since(s.agedAt); s.scriptTime > 0 && age >= expiryStep {
		s.agedAt = time.Now()
		s.mini.FastForward(age)
	}
}

// scriptName begins the name of EVAL and EVALSHA, as go-redis writes them.
var scriptName = []byte("\r\neval")

// cleanupHash names the script of CleanupCost in EVALSHA. A hash that spans two reads costs as much as any other.
var cleanupHash = sync.OnceValue(func() []byte {
	i := slices.IndexFunc(script.All, func(s *script.Script) bool { return s.Name() == "forget.lua" })
	return []byte(hash(script.All[i].Source()))
})

// readSize is how much Redis reads from one connection at a time.
const readSize = 16 << 10

// bookingConn passes commands to the server when their time has come.
type bookingConn struct {
	net.Conn
	server *Server
	seen   []byte // the latest read, after the end of the previous one
	unread []byte // the part of it that the server has yet to get
}

func (c *bookingConn) Read(p []byte) (int, error) {
	if len(c.unread) == 0 {
		n, err := c.Conn.Read(p)
		if n == 0 {
			return 0, err
		}
		c.book(p[:n])
	}
	n := copy(p, c.unread)
	c.unread = c.unread[n:]
	return n, nil
}

// book blocks until the server has had the time for the commands in first, and for those that have arrived on the
// connection meanwhile.
func (c *bookingConn) book(first []byte) {
	tail := c.seen[max(len(c.seen)-len(scriptName)+1, 0):] // a name may span two reads
	c.seen = append(append(c.seen[:0], tail...), first...)
	booked := costOf(c.seen)
	time.Sleep(time.Until(c.server.book(booked, 0)))
	if arrived, ok := c.Conn.(interface{ Buffered() int }); ok && arrived.Buffered() > 0 && len(first) < readSize {
		end, more := len(c.seen), min(arrived.Buffered(), readSize-len(first))
		c.seen = slices.Grow(c.seen, more)
		n, _ := c.Conn.Read(c.seen[end : end+more]) // the next read repeats an error
		c.seen = c.seen[:end+n]
		before := c.server.book(0, 0)
		time.Sleep(c.server.book(max(costOf(c.seen)-booked, 0), 0).Sub(before)) // they don't queue again
	}
	c.unread = c.seen[len(tail):]
}

// costOf returns the time of the commands in data, in scripts.
func costOf(data []byte) float64 {
	scripts, cleanups := bytes.Count(data, scriptName), bytes.Count(data, cleanupHash())
	return max(float64(scripts)-(1-CleanupCost)*float64(cleanups), 0)
}
