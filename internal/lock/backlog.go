package lock

import (
	"time"

	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/internal/task"
)

// A release and an acquire take two round trips, and for a writer also a read phase, so a backlog could grow without end.
// Within its time slice, a client therefore passes a write lock, or a plain lock with a fixed lease, with one command.
//
// That command, cmdHandoff, runs the script of an update, because an acquire would silently retake a lost key. The lock
// doesn't pass in memory, because a fixed lease must count from a command, and nobody may enter after a loss. No grant
// exists until the reply arrives, so an outage never looks like a busy lock.

// backlogRound is the time that the waiting clients share for these handoffs. With a whole slice for each, a round of a long
// queue would exceed the second for which a multi lock waits while it holds other members.
const backlogRound = 300 * time.Millisecond

// canHandOffByUpdateLocked reports whether cmdHandoff may pass the claim to w.
func (e *entry) canHandOffByUpdateLocked(now time.Time, w *waiter) bool {
	switch {
	case w.req.handoffMethod() != handoffByUpdate || task.IsClosed(w.req.callerDone):
		return false
	case !e.claim.passable || !e.claim.kind.isPlainOrWrite() || e.svc.Runner.WaitsForReplicas:
		return false
	case e.claim.slice == 0: // see onGrantedLocked
		return false
	case w.line.ticket != nil && w.line.blocking <= 1: // the last writer needs an acquire, which removes the ticket
		return false
	}
	// Without a backlog, writers must not overtake a reader that arrived before them.
	return now.Sub(w.req.start) > e.claim.slice
}

// handOffByUpdateLocked makes a command that confirms the pending releases and stores the next hold, or returns nil. It isn't
// an attempt, so the line keeps its ticket and its schedule.
func (e *entry) handOffByUpdateLocked(now time.Time) *command {
	// The successor's Unlock may send a handoff too. If no waiter takes that handoff, a release must follow, so the Unlock takes
	// two round trips instead of one. A waiter that has the time for this spare round trip therefore goes first.
	w := e.successorLocked(now, func() time.Duration { return e.needBeforeAcquireLocked() + e.svc.Runner.RoundTrip() })
	if w == nil || !e.canHandOffByUpdateLocked(now, w) {
		return nil
	}
	req := &w.req
	args := e.argsLocked(now, req.kind)
	args.add(Write, 1, req.lease)
	args.Seq = e.table.seq.Add(1)
	e.claim.handoffSent(req.lease)
	e.active.contention.forgetRefusals() // an attempt for a ticket was refused by the hold that has just ended
	return &command{kind: cmdHandoff, build: req.kind.Update, args: args, ops: e.pending, waiter: w, line: w.line}
}

// onHandoffReplyLocked handles the outcome of a handoff. Unless it ends in a grant or a loss, the next command is the
// release, which completes the pending operations.
func (e *entry) onHandoffReplyLocked(now time.Time, c *command, reply script.Reply, res result) {
	switch {
	case reply.Err == nil && res.code == codeOK:
		e.onHandoffConfirmedLocked(now, c, reply.SentAt, res)
	case reply.Err == nil, script.IsWrongType(reply.Err): // the key is missing, or has another type
		e.completeReleasesLocked(now, c.ops, false)
		e.onKeyMissingLocked(now)
	}
}

// onHandoffConfirmedLocked gives the lock to the waiter that is next now, if that waiter can use it.
func (e *entry) onHandoffConfirmedLocked(now time.Time, c *command, sentAt time.Time, res result) {
	w := e.granteesLocked(now, c)[0]
	if e.claim.owned && e.canHandOffByUpdateLocked(now, w) {
		e.grantAcquiredLocked(now, w, sentAt, res)
	}
	if !e.isHeldLocked() {
		for _, op := range c.ops {
			op.wasHeld = true
		}
		return
	}
	e.claim.handedOff(w.req.kind)
	e.claim.setSynced(c.args.counts())
	e.completeReleasesLocked(now, c.ops, true)
	for l := range e.active.waiters.allLines() { // the hold may end before the sender decides again
		e.failTriesLocked(now, l)
	}
}
