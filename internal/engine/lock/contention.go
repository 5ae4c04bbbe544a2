package lock

import (
	"strings"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/engine/sched"
)

// redissonMemory is how long a Redisson holder counts as a contender after it was seen.
const redissonMemory = time.Second

// contention is what busy replies have shown.
type contention struct {
	busyCount    int // busy replies since the last grant, or since the lock last changed hands
	lastBusy     busyReply
	redissonSeen time.Time
	joinedAt     sched.Place // in the queue of clients, since the last exclusive claim
	writerAhead  bool        // the readers' last attempt found them behind a waiting writer
}

// busyReply is who held the lock at an attempt, and for how long.
type busyReply struct {
	holderID string
	ttl      time.Duration
	at       time.Time
}

// forgetRefusals is called when this client gets or passes the lock, so that earlier busy replies explain no later wait.
func (c *contention) forgetRefusals() {
	c.busyCount = 0
	c.writerAhead = false
}

func (c *contention) onBusy(now time.Time, line lineID, res result) {
	if line == lineReaders {
		c.writerAhead = res.writerWaits
	}
	if res.holderID != c.lastBusy.holderID { // holds are short, so a long backoff would miss every release
		c.busyCount = 0
	}
	c.busyCount++
	c.joinedAt = max(c.joinedAt, res.clients.Place) // a ticket moves up from there
	c.lastBusy = busyReply{holderID: res.holderID, ttl: res.heldFor, at: now}
	if isRedisson(res.holderID) {
		c.redissonSeen = now
	}
}

// isBehindWriter reports whether req is a reader that Redis has refused because a writer waits.
func (c *contention) isBehindWriter(req *request) bool {
	return c.writerAhead && req.line() == lineReaders
}

// lastError returns the error of req for the last busy reply.
func (c *contention) lastError(name string, req *request) *errs.NotAcquiredError {
	err := &errs.NotAcquiredError{Name: name, Remaining: c.lastBusy.ttl, Holder: c.lastBusy.holderID}
	if c.isBehindWriter(req) {
		err.Note = "this reader is behind a waiting writer, which goes first"
	}
	return err
}

// isRedisson reports whether a holder ID is Redisson's. Ours have a label, or belong to a handle.
func isRedisson(holderID string) bool {
	return holderID != "" && !strings.Contains(holderID, "/") && !strings.Contains(holderID, ":detached:")
}

// slice returns the length of a time slice that begins now.
func (c *contention) slice(now time.Time, roundTrip time.Duration) time.Duration {
	if now.Sub(c.redissonSeen) < redissonMemory {
		return sched.ShortSlice(roundTrip)
	}
	return sched.Slice(roundTrip)
}

// takeHandoffShare returns this client's share of handoffRound for a turn that begins now, and forgets its place. A client
// that joined the queue in place n gets an nth, so 30 ms in tenth place.
func (c *contention) takeHandoffShare() time.Duration {
	place := max(c.joinedAt, sched.Front)
	c.joinedAt = sched.Unqueued
	return handoffRound / time.Duration(place)
}
