package lock

import (
	"time"

	"github.com/holdfast-go/holdfast/internal/lease"
	"github.com/holdfast-go/holdfast/internal/script"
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
	cmdRelease                     // remove whatever this client has
	cmdTransfer                    // move the claim to a handle
	cmdDequeue                     // remove a ticket
)

func (k commandKind) String() string {
	return [...]string{
		cmdAcquire:  "acquire",
		cmdUpdate:   "update",
		cmdRelease:  "release",
		cmdTransfer: "transfer",
		cmdDequeue:  "dequeue",
	}[k]
}

// command is one script call of an entry.
type command struct {
	kind        commandKind
	grantsLease bool // it counts only if enough replicas acknowledge it
	retryEarly  bool // it gets a short timeout; see newAcquireLocked
	build       func(Args) script.Call
	args        Args
	waiter      *waiter      // of an acquire or a dequeue
	ops         []*pendingOp // that the reply to an update or a release confirms

	// For Kind.Backoff.
	busyCount  int // busy replies before this command
	backoff    time.Duration
	backoffErr error // a backoffPanic
}

// nextCommandLocked decides what the sender does next. It returns a command to send, or else a time at which to
// decide again. If both results are zero, there is nothing to do.
func (e *entry) nextCommandLocked(now time.Time) (*command, time.Time) {
	e.expireLocked(now)
	if e.abandoned {
		e.claim.clear()
	}
	next := e.admitLocked(now)
	e.active.tickets.dequeueReappeared(now, e.isClosing())
	if retryAt := e.active.retry.at; now.Before(retryAt) {
		return nil, retryAt
	}
	switch state := e.claim.state(now); {
	case e.transfer != nil:
		return e.transferCommandLocked(now), time.Time{}
	case state == claimOwned && !e.isHeldLocked():
		return e.releaseCommandLocked(now), time.Time{}
	case state == claimOwned && e.needsUpdateLocked():
		return e.updateCommandLocked(now), time.Time{}
	case state == claimUncertain && !e.acquireCleansUpLocked(now, next.waiter):
		return e.releaseCommandLocked(now), time.Time{}
	case state == claimNone && len(e.pending) > 0: // nothing is left in Redis to release
		e.completeReleasesLocked(now, e.pending, false)
		return e.nextCommandLocked(now)
	}
	return e.nextAcquireLocked(now, next)
}

// needsUpdateLocked reports whether Redis has yet to confirm an operation or the current hold counts.
func (e *entry) needsUpdateLocked() bool {
	return len(e.pending) > 0 || e.countsToSyncLocked() != e.claim.synced
}

// acquireCleansUpLocked reports whether an acquire for w, which may be nil, can replace the release of an
// uncertain claim. An acquire takes over whatever this client left in Redis.
func (e *entry) acquireCleansUpLocked(now time.Time, w *waiter) bool {
	switch {
	case w == nil:
		return false
	case len(e.pending) > 0 || len(e.orphans) > 0: // they need the release's reply
		return false
	case e.reservedUntilLocked(now) > 0: // only a release stores the reservation
		return false
	}
	return w.req.kind.Queue == nil || w.req.isResume() // taking over would pass the queue
}

// nextAcquireLocked is nextCommandLocked when the claim needs nothing: it serves the waiters.
func (e *entry) nextAcquireLocked(now time.Time, next candidate) (*command, time.Time) {
	ticketed, ticketDueAt := e.nextTicketLocked(now)
	wakeAt := earliest(ticketDueAt, e.active.tickets.nextDue())
	attemptAt := e.active.contention.nextAttempt
	switch {
	case ticketed != nil && ticketed.ticket.maybeGranted:
		return e.queuedAcquireCommandLocked(now, ticketed), time.Time{}
	case len(e.active.tickets.toDequeue) > 0: // before other attempts, which could starve it
		return e.dequeueCommandLocked(), time.Time{}
	case next.urgent:
		return e.acquireCommandLocked(now, next.waiter), time.Time{}
	case ticketed != nil:
		return e.queuedAcquireCommandLocked(now, ticketed), time.Time{}
	case next.waiter == nil:
		return nil, wakeAt
	case !now.Before(attemptAt): // zero until an attempt is busy
		return e.acquireCommandLocked(now, next.waiter), time.Time{}
	}
	return nil, earliest(wakeAt, attemptAt)
}

// acquireCommandLocked makes an attempt for w, which has no ticket.
func (e *entry) acquireCommandLocked(now time.Time, w *waiter) *command {
	req := &w.req
	if req.isResume() && w.firstSeq == 0 {
		w.firstSeq = e.table.seq.Load() + 1
	}
	if !e.claim.owned {
		e.claim.prepareAcquire(req.kind, e.table.newHolderID(req.scope.Owner))
	}
	c := e.newAcquireLocked(now, w)
	e.claim.leaseRequested(c.args.Lease)
	for _, other := range e.waiters {
		other.attempted = other.attempted || w.covers(other)
	}
	switch {
	case req.isResume():
		c.build = w.resumeCall
	case e.claim.owned && req.kind.Queue != nil:
		c.args.HolderID = e.table.newHolderID(req.scope.Owner)
	}
	return c
}

// newAcquireLocked makes an acquire whose arguments describe the lock as it is held once w has its grant.
func (e *entry) newAcquireLocked(now time.Time, w *waiter) *command {
	req := &w.req
	args := e.argsLocked(now, req.kind)
	args.add(req.kind.Mode, 1, req.keyTTL())
	args.raiseLease(e.untilServerTime(now, req.resume.reservedUntil))
	if e.claim.owned {
		args.CurrentHolderID = e.claim.holderID
	}
	// A retry that comes after another process's minimum hold time would run its job a second time.
	shortMinHold := req.minHold > 0 && req.minHold < e.svc.CommandTimeout
	return &command{
		kind:        cmdAcquire,
		grantsLease: true,
		retryEarly:  w.mode == waitTryOnce && shortMinHold,
		build:       req.kind.Acquire,
		args:        args,
		waiter:      w,
		busyCount:   e.active.contention.busyCount,
	}
}

// updateCommandLocked makes a command that stores the current hold counts and leases.
func (e *entry) updateCommandLocked(now time.Time) *command {
	c := &command{kind: cmdUpdate, build: e.claim.kind.Update, args: e.argsLocked(now, e.claim.kind), ops: e.pending}
	c.args.Seq = e.table.seq.Add(1)
	for _, op := range e.pending {
		c.grantsLease = c.grantsLease || op.lease > 0
		if op.grant != nil {
			c.args.add(op.grant.kind.Mode, 0, op.lease)
		}
	}
	e.claim.leaseRequested(c.args.Lease)
	return c
}

// releaseCommandLocked gives up the claim, and makes a command that removes whatever this client has in Redis.
func (e *entry) releaseCommandLocked(now time.Time) *command {
	e.claim.releaseSent(now)
	args := e.argsLocked(now, e.claim.kind)
	args.ReservedUntil = int64(e.claim.reservedUntil)
	return &command{kind: cmdRelease, build: e.claim.kind.Release, args: args, ops: e.pending}
}

// argsLocked describes the lock as it is held now.
func (e *entry) argsLocked(now time.Time, kind *Kind) Args {
	holds := e.countsToSyncLocked()
	args := Args{
		Key:      e.id.key,
		Channel:  kind.Channel(e.id.key),
		HolderID: e.claim.holderID,
		Reads:    holds[Read],
		Writes:   holds[Write],
	}
	for _, g := range e.grants {
		args.add(g.kind.Mode, 0, g.leaseToRequest(now, e.svc.Lease))
	}
	for _, g := range e.lapsed {
		args.add(g.kind.Mode, 0, lease.Round(max(g.untilMarginEnd(now), time.Millisecond)))
	}
	args.raiseLease(e.untilServerTime(now, e.reservedUntilLocked(now)))
	return args
}

// countsToSyncLocked returns the hold counts that Redis should have.
func (e *entry) countsToSyncLocked() (holds counts) {
	for _, g := range e.grants {
		if g.state != grantLocal {
			holds[g.kind.Mode]++
		}
	}
	for _, g := range e.lapsed {
		holds[g.kind.Mode]++
	}
	return holds
}
