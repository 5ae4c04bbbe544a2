package lock

import (
	"time"

	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/engine/lease"
)

const (
	// minCommandLifetime keeps a command for a very short lease from always arriving after its deadline.
	minCommandLifetime = time.Second
	// deadlineSlack keeps a slow link or an inexact clock estimate from shortening the lease.
	deadlineSlack = 250 * time.Millisecond
)

// commandLifetime returns how long after it is sent a command with the given lease may still run.
func commandLifetime(lease time.Duration) time.Duration {
	return max(lease, minCommandLifetime) + deadlineSlack
}

// commandKind selects the handler of a command's reply.
type commandKind uint8

const (
	cmdAcquire  commandKind = iota // take the lock, add a hold, or resume a handle
	cmdUpdate                      // store the current hold counts and leases
	cmdHandoff                     // pass the claim to the next caller, with the script of an update or a transfer
	cmdRelease                     // remove whatever this client has
	cmdTransfer                    // move the claim to a handle
	cmdDequeue                     // remove tickets
	cmdLeave                       // leave the queue of clients
	cmdCount
)

// command is one script call of an entry.
type command struct {
	kind        commandKind
	grantsLease bool // it counts only if enough replicas acknowledge it
	retryEarly  bool // it gets a short timeout; see newAcquireLocked
	build       func(Args) script.Call
	args        Args
	ops         []*pendingOp // that its reply confirms
	tickets     sentTickets

	// Of an acquire or a handoff.
	waiter  *waiter   // whose request it describes
	line    *line     // of that waiter
	readers []*waiter // all readers that it asks for, beginning with waiter

	// For Kind.Backoff.
	busyCount  int // busy replies before this command
	backoff    time.Duration
	backoffErr error // a backoffPanic
}

// waiters returns the waiters that an acquire asks for.
func (c *command) waiters() []*waiter {
	if c.readers != nil {
		return c.readers
	}
	return []*waiter{c.waiter}
}

// nextCommandLocked decides what the sender does next. It returns a command to send, or else a time at which to
// decide again. If both results are zero, there is nothing to do.
func (e *entry) nextCommandLocked(now time.Time) (*command, time.Time) {
	e.active.wantsTurn = false
	c, wakeAt := e.planLocked(now)
	if !e.active.wantsTurn {
		e.active.turn.Cancel()
	}
	e.active.awaitsReply = c != nil
	return c, wakeAt
}

func (e *entry) planLocked(now time.Time) (*command, time.Time) {
	e.expireLocked(now)
	if e.abandoned {
		e.claim.clear()
	}
	reentrant := e.admitLocked(now)
	if e.waiterCountLocked() > 0 { // a hold that was granted after they arrived may block them
		e.requestCheckLocked(now)
	}
	e.refreshLinesLocked()
	e.active.tickets.dequeueReappeared(now, e.isClosing())
	if retryAt := e.active.retry.at; now.Before(retryAt) {
		return nil, retryAt
	}
	switch state := e.claim.state(now); {
	case e.transfer != nil && !e.detachAwaitsCountLocked():
		return e.transferCommandLocked(now), time.Time{}
	case state == claimOwned && !e.isHeldLocked():
		if c := e.handoffCommandLocked(now); c != nil {
			return c, time.Time{}
		}
		return e.releaseCommandLocked(now), time.Time{}
	case state == claimOwned && e.needsUpdateLocked(now):
		if now.Before(e.active.updateAt) {
			return nil, e.active.updateAt
		}
		if e.active.justUpdated { // holds that keep ending must not starve the waiters
			if c, _ := e.nextAttemptLocked(now, reentrant); c != nil {
				return c, time.Time{}
			}
		}
		return e.updateCommandLocked(now), time.Time{}
	case state == claimUncertain:
		if w := e.takeoverLocked(now); w != nil {
			if !w.req.isResume() && !e.requestTurnLocked(w.line) {
				return nil, now.Add(e.svc.Waits.Poll)
			}
			return e.acquireCommandLocked(now, w), time.Time{}
		}
		return e.releaseCommandLocked(now), time.Time{}
	case state == claimNone && len(e.pending) > 0: // nothing is left in Redis to release
		e.completeReleasesLocked(now, e.pending, false)
		return e.planLocked(now)
	}
	return e.nextAttemptLocked(now, reentrant)
}

// takeoverLocked returns a waiter whose acquire can replace the release of an uncertain claim, or nil. An acquire
// takes over whatever this client left in Redis.
func (e *entry) takeoverLocked(now time.Time) *waiter {
	switch {
	case e.isClosing():
		return nil
	case len(e.pending) > 0 || len(e.orphans) > 0: // they need the release's reply
		return nil
	case e.reservedUntilLocked(now) > 0: // only a release stores the reservation
		return nil
	case !e.lineLocked(lineResume).isEmpty():
		return e.lineLocked(lineResume).First()
	}
	if e.lineLocked(lineExclusive).isEmpty() {
		return nil
	}
	w := e.lineLocked(lineExclusive).Next(now, e.needBeforeAcquireLocked())
	if w.req.kind.Queue != nil { // taking over would pass the queue
		return nil
	}
	return w
}

// needsUpdateLocked reports whether Redis has yet to confirm an operation or the current hold counts.
func (e *entry) needsUpdateLocked(now time.Time) bool {
	isDeferred := now.Before(e.claim.countsDueAt) && e.claim.synced != unknownCounts
	areCountsDue := e.holdsLocked() != e.claim.synced && !isDeferred
	return len(e.pending) > 0 || areCountsDue
}

// updateCommandLocked makes a command that stores the current hold counts and leases.
func (e *entry) updateCommandLocked(now time.Time) *command {
	c := e.newCommand(command{kind: cmdUpdate, build: e.claim.kind.Update, args: e.argsLocked(now, e.claim.kind), ops: e.pending})
	c.args.Seq = e.table.seq.Add(1)
	for _, op := range e.pending {
		c.grantsLease = c.grantsLease || op.lease > 0
		// Skip the lease of a grant that has ended, or the remaining holds would inherit it.
		if op.grant != nil && op.grant.isLive() {
			c.args.add(op.grant.kind.Mode, 0, op.lease)
		}
	}
	e.claim.leaseRequested(c.args.Lease)
	e.claim.countsSent(c.args.counts())
	return c
}

// releaseCommandLocked gives up the claim, and makes a command that removes whatever this client has in Redis.
func (e *entry) releaseCommandLocked(now time.Time) *command {
	e.claim.releaseSent(now)
	args := e.argsLocked(now, e.claim.kind)
	args.ReservedUntil = int64(e.claim.reservedUntil)
	c := e.newCommand(command{kind: cmdRelease, build: e.claim.kind.Release, args: args, ops: e.pending})
	e.queueReleaseLocked(c)
	return c
}

// argsLocked describes the lock as it is held now.
func (e *entry) argsLocked(now time.Time, kind *Kind) Args {
	e.trimSharedLeaseLocked(now)
	holds := e.holdsLocked()
	args := Args{
		Key:      e.id.key,
		Channel:  kind.Channel(e.id.key),
		HolderID: e.claim.holderID,
		MaxLease: e.claim.maxLease,
		Reads:    holds[Read],
		Writes:   holds[Write],
	}
	toRequest := func(l *heldLease) time.Duration { return l.toRequest(now, e.svc.Lease) }
	for mode, live := range e.grants.live {
		if live > 0 {
			args.add(Mode(mode), 0, e.leases.longest(Mode(mode), toRequest))
		}
	}
	for _, g := range e.lapsed.grants() {
		args.add(g.kind.Mode, 0, lease.Round(max(g.margin.untilMarginEnd(now), time.Millisecond)))
	}
	args.raiseLease(e.untilServerTime(now, e.reservedUntilLocked(now)))
	return args
}
