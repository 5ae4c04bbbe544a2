package server

import (
	"bytes"
	"net"
	"slices"
	"sync"
	"time"

	_ "github.com/holdfast-go/holdfast/internal/numbered" // has the script of CleanupCost
	"github.com/holdfast-go/holdfast/internal/script"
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

// Stall keeps the server from running commands for d, as a slow command of another client does. It doesn't block.
func (s *Server) Stall(d time.Duration) { s.book(0, d) }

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

// bookingConn passes commands to the server when their time has come.
type bookingConn struct {
	net.Conn
	server *Server
	seen   []byte // the latest read, after the end of the previous one
}

func (c *bookingConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if n > 0 {
		tail := c.seen[max(len(c.seen)-len(scriptName)+1, 0):] // a name may span two reads
		c.seen = append(append(c.seen[:0], tail...), p[:n]...)
		scripts, cleanups := bytes.Count(c.seen, scriptName), bytes.Count(c.seen, cleanupHash())
		time.Sleep(time.Until(c.server.book(max(float64(scripts)-(1-CleanupCost)*float64(cleanups), 0), 0)))
	}
	return n, err
}
