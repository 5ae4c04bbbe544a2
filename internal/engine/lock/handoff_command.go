package lock

import (
	"time"

	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/conn/script"
)

// A release and an acquire take two round trips, and for a writer also a read phase. cmdHandoff takes one.
//
// It runs the script of an update or of a transfer, because an acquire would silently retake a lost key. The lock doesn't pass
// in memory, because a fixed lease must count from a command, and nobody may enter after a loss. No grant exists until the
// reply arrives, so an outage never looks like a busy lock. Replicas must acknowledge it like an acquire.

const (
	// earlyHandoffs is how often a plain lock passes in one turn to a caller that isn't in a backlog. The first handoffs bring
	// most of the gain, and each further one delays the other clients. A count also ends a turn in a synctest bubble, whose
	// clock stands still.
	earlyHandoffs = 3
	// handoffRound is the time that the waiting clients share for cmdHandoff. With a whole slice for each, a round of a long
	// queue would exceed the second for which a multi lock waits while it holds other members.
	// It costs throughput once eight clients wait at a round trip of 2 ms, or two clients at 10 ms. Compared with whole
	// slices, a large fleet serves up to a quarter fewer callers, or a third if a multi lock waits too.
	handoffRound = 300 * time.Millisecond
)

// commandMayPassLocked reports whether cmdHandoff may pass the claim to w.
func (e *entry) commandMayPassLocked(now time.Time, w *waiter) bool {
	hasSlice := e.claim.slice > 0 // see onGrantedLocked
	if !hasSlice || e.svc.Runner.RequiresReplicas || task.IsClosed(w.req.callerDone) {
		return false
	}
	switch e.handoffMethodLocked(now, &w.req) {
	case handoffByTransfer:
		return e.claim.handoffs < earlyHandoffs || e.isInBacklogLocked(now, w)
	case handoffByUpdate:
		isLastWriter := w.line.ticket != nil && w.line.blocking <= 1 // it needs an acquire, which removes the ticket
		// Without a backlog, writers must not overtake a reader that arrived before them.
		return e.isInBacklogLocked(now, w) && !isLastWriter
	}
	return false
}

// isInBacklogLocked reports whether w has no explicit owner, and has waited longer than a slice.
func (e *entry) isInBacklogLocked(now time.Time, w *waiter) bool {
	return w.req.scope.Owner == nil && now.Sub(w.req.start) > e.claim.slice
}

// handOffByCommandLocked makes a command that confirms the pending releases and stores the next hold, or returns nil. It isn't
// an attempt, so the line keeps its ticket and its schedule.
func (e *entry) handOffByCommandLocked(now time.Time) *command {
	// The successor's Unlock may send a handoff too. If no waiter takes that handoff, a release must follow, so the Unlock takes
	// two round trips instead of one. A waiter that has the time for this spare round trip therefore goes first.
	w := e.successorLocked(now, func() time.Duration { return e.needBeforeAcquireLocked() + e.svc.Runner.RoundTrip() })
	if w == nil || !e.commandMayPassLocked(now, w) {
		return nil
	}
	// An early handoff requires that time: the successor's Unlock could miss its deadline, while another client could use the
	// lock. The reply doesn't repeat this check, which would waste a confirmed handoff.
	if w.IsPassedOver() && !e.isInBacklogLocked(now, w) {
		return nil
	}
	req := &w.req
	c := e.newCommand(command{kind: cmdHandoff, args: e.argsLocked(now, req.kind), ops: e.pending, waiter: w, line: w.line})
	c.args.add(Write, 1, req.lease)
	if e.handoffMethodLocked(now, req) == handoffByTransfer {
		c.build = req.kind.Transfer
		c.args.ToHolderID = e.table.newHolderID(req.scope.Owner)
		// A failover that loses a handoff restores an earlier holder ID of this claim. The lock wasn't released since then, so
		// the transfer accepts that ID; an update or a renewal reports a loss. The ID of an earlier claim may have a longer TTL.
		c.args.FirstSeq = seqOf(e.claim.firstHolderID)
		e.claim.renameSent(c.args.ToHolderID, req.passing())
	} else {
		c.build = req.kind.Update
		c.args.Seq = e.table.seq.Add(1)
	}
	e.claim.handoffSent(req.lease)
	e.active.contention.forgetRefusals() // an attempt for a ticket was refused by the hold that has just ended
	return c
}

// onHandoffReplyLocked handles the outcome of a handoff. Unless it ends in a grant or a loss, the next command is the
// release, which completes the pending operations.
func (e *entry) onHandoffReplyLocked(now time.Time, c *command, reply script.Reply, res result) {
	switch {
	case reply.Err == nil && res.code == codeOK && reply.Resent && c.args.ToHolderID != "":
		// A hook's retry of a transfer reports only what is left of the lease, so nobody enters.
		markHeld(c.ops)
	case reply.Err == nil && res.code == codeOK:
		e.onHandoffConfirmedLocked(now, c, reply.SentAt, res)
	case reply.Err == nil, script.IsWrongType(reply.Err): // the key is missing, or has another type
		e.completeReleasesLocked(now, c.ops, false)
		e.onKeyMissingLocked(now)
	}
}

// onHandoffConfirmedLocked gives the lock to the waiter that is next now, if that waiter can use it.
func (e *entry) onHandoffConfirmedLocked(now time.Time, c *command, sentAt time.Time, res result) {
	w := e.granteeLocked(now, c)
	if e.claim.owned && e.commandMayPassLocked(now, w) {
		e.grantAcquiredLocked(now, w, sentAt, res)
	}
	if !e.isHeldLocked() {
		markHeld(c.ops)
		return
	}
	e.claim.handoffConfirmed(w.req.kind)
	e.claim.setSynced(c.args.counts())
	e.completeReleasesLocked(now, c.ops, true)
	for l := range e.active.waiters.allLines() { // the hold may end before the sender decides again
		e.failTriesLocked(now, l)
	}
}

// markHeld records that Redis has confirmed the holds that ops release, whatever the following release finds.
func markHeld(ops []*pendingOp) {
	for _, op := range ops {
		op.wasHeld = true
	}
}
