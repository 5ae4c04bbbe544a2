package server

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/alicebob/miniredis/v2"
	mini "github.com/alicebob/miniredis/v2/server"
)

// Replica is the only replica of a server. It has no data of its own: it has the server's, without the writes of
// scripts that it has yet to receive. Commands outside scripts reach it at once.
//
// WAIT behaves as in Redis 8. It waits for the last write of its own connection, so it succeeds at once on a
// connection that has written nothing, even while the replica is cut off.
type Replica struct {
	server *Server

	// Guarded by server.busy.
	lag        time.Duration
	isCutOff   bool
	cutOffAt   time.Time
	promotions int
	missing    []*change              // that it has yet to receive, the oldest first
	lastWrite  map[*mini.Peer]*change // by connection
}

// change is the writes of one script.
type change struct {
	before   []image // of each write, in order
	dueAt    time.Time
	received chan struct{} // never closed if a promotion loses the change
}

// AddReplica gives the server a replica that acknowledges each write after lag.
func (s *Server) AddReplica(lag time.Duration) *Replica {
	r := &Replica{server: s, lag: lag, lastWrite: make(map[*mini.Peer]*change)}
	s.Exclusively(func() { s.replica = r })
	return r
}

// SetLag changes the lag for later writes.
func (r *Replica) SetLag(lag time.Duration) { r.server.Exclusively(func() { r.lag = lag }) }

// CutOff stops the replication until Reconnect or Promote.
func (r *Replica) CutOff() {
	r.server.Exclusively(func() {
		if !r.isCutOff {
			r.isCutOff, r.cutOffAt = true, time.Now()
		}
	})
}

// Reconnect lets the replica catch up.
func (r *Replica) Reconnect() {
	r.server.Exclusively(func() { r.isCutOff = false })
	r.receive()
}

// Promote replaces the server's data with the replica's, and gives the server a new replica that is up to date.
// The caller cuts the clients' connections.
func (r *Replica) Promote() {
	r.server.Exclusively(func() {
		r.undoMissing(r.server.DB())
		r.missing, r.isCutOff = nil, false
		r.promotions++
	})
}

// DB returns what the replica has now. Use it only while no command runs; see Server.Exclusively.
func (r *Replica) DB() *miniredis.RedisDB {
	primary := r.server.DB()
	if len(r.missing) == 0 {
		return primary
	}
	db := r.server.mini.DB(1)
	db.FlushDB()
	for _, key := range primary.Keys() {
		imageOf(primary, key).restore(db)
	}
	r.undoMissing(db)
	return db
}

// undoMissing gives each key in db the value that it had before its first write that the replica lacks.
func (r *Replica) undoMissing(db *miniredis.RedisDB) {
	undone := make(map[string]bool)
	for _, missing := range r.missing {
		for _, im := range missing.before {
			if !undone[im.key] {
				undone[im.key] = true
				im.restore(db)
			}
		}
	}
}

// receive acknowledges the changes that are due.
func (r *Replica) receive() {
	r.server.Exclusively(func() {
		for !r.isCutOff && len(r.missing) > 0 && !r.missing[0].dueAt.After(time.Now()) {
			close(r.missing[0].received)
			r.missing = r.missing[1:]
		}
	})
}

// recordLocked returns call, extended to record the writes of one script on connection c.
func (r *Replica) recordLocked(c *mini.Peer, call func([]string) (any, error)) func([]string) (any, error) {
	var current *change
	return func(args []string) (any, error) {
		name, db := strings.ToUpper(args[0]), r.server.DB()
		var before []image
		for _, key := range writtenKeys(name, args[1:]) {
			before = append(before, imageOf(db, key))
		}
		reply, err := call(args)
		hasChanged := func(im image) bool { return !im.equal(imageOf(db, im.key)) }
		if err != nil || !alwaysReplicates(name, reply) && !slices.ContainsFunc(before, hasChanged) {
			return reply, err
		}
		if current == nil {
			current = &change{dueAt: time.Now().Add(r.lag), received: make(chan struct{})}
			r.missing, r.lastWrite[c] = append(r.missing, current), current
			time.AfterFunc(r.lag, r.receive)
		}
		current.before = append(current.before, before...)
		return reply, nil
	}
}

// writtenKeys returns the keys that a command may write. A command that isn't listed counts as a write.
func writtenKeys(name string, args []string) []string {
	switch name {
	case "TIME", "PUBLISH", "PTTL", "EXISTS", "GET", "HLEN", "HEXISTS", "HGET", "HMGET", "HKEYS", "ZCARD", "ZCOUNT", "ZSCORE", "ZRANGE":
		return nil
	case "DEL", "UNLINK":
		return args
	}
	return args[:1]
}

// alwaysReplicates reports whether Redis replicates a command with this reply even if the key stays the same.
func alwaysReplicates(name string, reply any) bool {
	return name == "HSET" || name == "SET" && reply != nil || name == "PEXPIRE" && reply == 1
}

// wait is WAIT. It blocks the connection, but not the server.
func (s *Server) wait(c *mini.Peer, args []string) {
	want, wantErr := strconv.Atoi(args[0])
	millis, millisErr := strconv.Atoi(args[1])
	if wantErr != nil || millisErr != nil {
		c.WriteError("ERR value is not an integer or out of range")
		return
	}
	var last *change
	acks := 0
	s.Exclusively(func() {
		if s.replica != nil {
			acks, last = 1, s.replica.lastWrite[c]
		}
	})
	end := time.Now().Add(time.Duration(millis) * time.Millisecond)
	if last != nil {
		select {
		case <-last.received:
		case <-time.After(time.Until(end)):
			acks = 0
		}
	}
	if acks < want {
		time.Sleep(time.Until(end))
	}
	c.WriteInt(acks)
}

// infoReplicationLocked is INFO replication. A replica that is cut off stays online.
func (s *Server) infoReplicationLocked() string {
	const head = "# Replication\r\nrole:master\r\nconnected_slaves:%d\r\nmaster_replid:%040d\r\n"
	r := s.replica
	if r == nil {
		return fmt.Sprintf(head, 0, 0)
	}
	var lag time.Duration
	if r.isCutOff {
		lag = time.Since(r.cutOffAt)
	}
	return fmt.Sprintf(head+"slave0:ip=127.0.0.1,port=6380,state=online,offset=0,lag=%d\r\n", 1, r.promotions, lag/time.Second)
}
