package holdfasttest

import (
	"math"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/alicebob/miniredis/v2"
	"github.com/alicebob/miniredis/v2/server"
)

// sweepEvery is the number of commands after which a sweep frees the expired keys that no command names.
const sweepEvery = 10_000

// clock expires the keys of a miniredis, exactly. The cost of most commands doesn't depend on the number of keys.
//
// miniredis stores the remaining TTL of each key, so moving its time takes a sweep of all keys. clock instead lets the
// stored TTLs count from the last sweep. For the duration of a command, it subtracts the time since that sweep from the
// TTLs of the keys that the command names. It sweeps only where that isn't enough; see needsSweepLocked.
type clock struct {
	mini *miniredis.Miniredis

	conns sync.Map // *server.Peer to *conn

	// mu is locked before the mutex of miniredis. It is held while a command runs, unless the command may block.
	mu       sync.Mutex
	skipped  time.Duration   // by FastForward
	now      time.Time       // of the current command
	lag      time.Duration   // from the last sweep to now
	commands int             // since the last sweep
	dbs      []int           // that a connection has selected
	aged     map[string]bool // the arguments of the current command; the TTLs of those keys count from now
	// sweptOnly is the keys that only a sweep can age: a changed TTL would abort a WATCH, fields have their own TTLs,
	// and a blocked command may access its keys at any time.
	sweptOnly map[string]bool
}

// conn is the state of a client connection. Only the connection's goroutine uses it.
type conn struct {
	dispatching bool // handle has passed the current command on to miniredis
}

func newClock(mini *miniredis.Miniredis) *clock {
	return &clock{mini: mini, now: time.Now(), dbs: []int{0}, aged: make(map[string]bool), sweptOnly: make(map[string]bool)}
}

// advance moves the time forward by d.
func (c *clock) advance(d time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.skipped += d
}

// withKeys calls f between two commands, after a sweep, so that f can access the keys directly.
func (c *clock) withKeys(f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.tickLocked()
	c.sweepLocked()
	f()
}

// handle sees each command before srv does, and reports whether it has replied.
func (c *clock) handle(srv *server.Server, peer *server.Peer, cmd string, args []string) bool {
	conn := c.connOf(peer)
	if conn == nil && cmd == "TIME" && len(args) == 0 {
		c.replyTimeLocked(peer)
		return true
	}
	if conn == nil {
		c.prepareInScriptLocked(cmd, args)
		return false
	}
	if conn.dispatching {
		return false
	}
	if cmd == "INFO" && len(args) == 1 && strings.EqualFold(args[0], "replication") { // miniredis lacks that section
		peer.WriteBulk("# Replication\r\nrole:master\r\nconnected_slaves:0\r\n")
		return true
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.tickLocked()
	c.noteLocked(cmd, args)
	c.ageLocked(cmd, args)
	conn.dispatching = true
	if words := append([]string{cmd}, args...); mayBlock(cmd) {
		c.mu.Unlock()
		srv.Dispatch(peer, words)
		c.mu.Lock()
	} else {
		srv.Dispatch(peer, words)
		c.restoreLocked()
	}
	conn.dispatching = false
	return true
}

// prepareInScriptLocked ages the keys of a script's command. The script holds the mutex of miniredis, which the
// accessors need. The script stays atomic without that mutex: c.mu excludes all commands but blocking ones, and there
// is no lag once the script has named a key of a blocking command.
func (c *clock) prepareInScriptLocked(cmd string, args []string) {
	c.noteLocked(cmd, args)
	if c.lag > 0 {
		c.mini.Unlock()
		defer c.mini.Lock()
		c.ageLocked(cmd, args)
	}
}

// replyTimeLocked replies to a script's TIME. As in Redis, it advances during the script, while expiry stands still.
func (c *clock) replyTimeLocked(peer *server.Peer) {
	now := time.Now().Add(c.skipped)
	peer.WriteStrings([]string{strconv.FormatInt(now.Unix(), 10), strconv.Itoa(now.Nanosecond() / int(time.Microsecond))})
}

// connOf returns the connection of peer, or nil if peer belongs to a script. Only a connection starts without a Ctx.
func (c *clock) connOf(peer *server.Peer) *conn {
	if known, ok := c.conns.Load(peer); ok {
		return known.(*conn)
	}
	if peer.Ctx != nil {
		return nil
	}
	fresh := &conn{}
	c.conns.Store(peer, fresh)
	peer.OnDisconnect(func() { c.conns.Delete(peer) })
	return fresh
}

// tickLocked sets the time of the next command.
func (c *clock) tickLocked() {
	now := time.Now().Add(c.skipped)
	c.lag, c.now = addDurations(c.lag, now.Sub(c.now)), now
	c.commands++
	c.mini.SetTime(now)
}

// noteLocked records what a command means for later commands.
func (c *clock) noteLocked(cmd string, args []string) {
	if len(args) == 0 {
		return
	}
	if mayBlock(cmd) {
		for _, key := range blockingKeys(cmd, args) {
			c.sweptOnly[key] = true
		}
	}
	switch cmd {
	case "SELECT":
		if db, err := strconv.Atoi(args[0]); err == nil && !slices.Contains(c.dbs, db) {
			c.dbs = append(c.dbs, db)
		}
	case "WATCH":
		for _, key := range args {
			c.sweptOnly[key] = true
		}
	case "HEXPIRE", "HEXPIREAT", "HSETEX":
		c.sweptOnly[args[0]] = true
	case "RENAME", "RENAMENX", "COPY":
		if len(args) > 1 && c.sweptOnly[args[0]] {
			c.sweptOnly[args[1]] = true
		}
	}
}

// mayBlock reports whether a command may wait for another command.
func mayBlock(cmd string) bool {
	return strings.HasPrefix(cmd, "B") && !strings.HasPrefix(cmd, "BIT") || strings.HasPrefix(cmd, "XREAD")
}

// blockingKeys returns the keys of a command that may block. It leaves out the timeout, which is a frequent argument of
// other commands. args must not be empty.
func blockingKeys(cmd string, args []string) []string {
	switch cmd {
	case "XREAD", "XREADGROUP":
		streams := args[slices.IndexFunc(args, func(arg string) bool { return strings.EqualFold(arg, "STREAMS") })+1:]
		return streams[:len(streams)/2]
	case "BLMPOP", "BZMPOP":
		return args[min(2, len(args)):]
	}
	return args[:len(args)-1]
}

// needsSweepLocked reports whether all keys must be aged before a command.
func (c *clock) needsSweepLocked(cmd string, args []string) bool {
	switch cmd {
	case "KEYS", "SCAN", "DBSIZE", "RANDOMKEY", "EXEC": // they use keys that they don't name
		return true
	case "SELECT", "SWAPDB", "MOVE", "COPY": // they reach another database
		return true
	}
	return mayBlock(cmd) || c.commands >= sweepEvery ||
		slices.ContainsFunc(args, func(key string) bool { return c.sweptOnly[key] })
}

// ageLocked makes the TTLs of a command's keys count from now, and deletes the keys that have expired. It treats every
// argument as a key.
func (c *clock) ageLocked(cmd string, args []string) {
	if c.lag == 0 {
		return
	}
	if c.needsSweepLocked(cmd, args) {
		c.sweepLocked()
		return
	}
	for _, key := range args {
		if !c.aged[key] {
			c.aged[key] = true
			c.addToTTLLocked(key, -c.lag)
		}
	}
}

// restoreLocked makes all TTLs count from the last sweep again.
func (c *clock) restoreLocked() {
	for key := range c.aged {
		c.addToTTLLocked(key, c.lag)
	}
	clear(c.aged)
}

func (c *clock) addToTTLLocked(key string, d time.Duration) {
	for _, i := range c.dbs {
		db := c.mini.DB(i)
		switch ttl := db.TTL(key); {
		case ttl == 0: // the key is missing, or doesn't expire
		case ttl <= -d:
			db.Del(key)
		default:
			db.SetTTL(key, addDurations(ttl, d))
		}
	}
}

// sweepLocked ages all keys.
func (c *clock) sweepLocked() {
	c.restoreLocked()
	c.mini.FastForward(c.lag)
	c.lag, c.commands = 0, 0
}

// addDurations returns a+b, or the longest duration if the sum overflows.
func addDurations(a, b time.Duration) time.Duration { return min(a, math.MaxInt64-max(b, 0)) + b }
