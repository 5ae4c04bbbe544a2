package lock

import (
	"time"

	"github.com/holdfast-go/holdfast/internal/base/task"
)

// nextAttemptLocked is nextCommandLocked when the claim needs nothing: it serves the waiters. reentrant is a
// nested waiter that needs an acquire, or nil.
func (e *entry) nextAttemptLocked(now time.Time, reentrant *waiter) (*command, time.Time) {
	closing := e.isClosing() // every waiter is about to be canceled
	if w := e.maybeGrantedLocked(); w != nil && !closing {
		return e.fairCommandLocked(now, w.line), time.Time{}
	}
	if c := e.leaveCommandLocked(); c != nil {
		return c, time.Time{}
	}
	tickets := &e.active.tickets
	if l := e.lineLocked(lineFair); l != nil && l.First() == nil && (closing || !e.rejoinLastLocked(l)) {
		tickets.dequeueAll()
	}
	switch {
	case len(tickets.toDequeue) > 0: // before other attempts, which could starve it
		return e.dequeueCommandLocked(), time.Time{}
	case closing:
		return nil, time.Time{}
	case !e.lineLocked(lineResume).isEmpty(): // nobody else can acquire while the handle holds the lock
		return e.acquireCommandLocked(now, e.lineLocked(lineResume).First()), time.Time{}
	case reentrant != nil:
		return e.acquireCommandLocked(now, reentrant), time.Time{}
	}

	var due *line // the lines take turns
	wakeAt := tickets.recheckAt
	for l := range e.active.waiters.allLines() {
		switch at, ok := e.attemptDueLocked(now, l); {
		case !ok:
		case now.Before(at):
			wakeAt = task.Sooner(wakeAt, at)
		case due == nil || l.lastSent < due.lastSent:
			due = l
		}
	}
	switch {
	case due == nil:
		return nil, wakeAt
	case !e.requestTurnLocked(due):
		return nil, task.Sooner(wakeAt, now.Add(e.svc.Waits.Poll))
	case due.id == lineFair:
		return e.fairCommandLocked(now, due), time.Time{}
	case due.id == lineReaders:
		return e.acquireCommandLocked(now, due.First()), time.Time{}
	}
	return e.acquireCommandLocked(now, due.Next(now, e.needBeforeAcquireLocked())), time.Time{}
}

// requestTurnLocked asks the gate whether the attempt of l may be sent now. If not, the sender is woken when it may. An attempt
// is new work unless the client has a claim or a ticket that others wait for.
func (e *entry) requestTurnLocked(l *line) bool {
	isInFairQueue := l.id == lineFair && l.blocking > 0 && l.lastSent > 0
	hasTicket := l.ticket != nil || l.contender.IsQueued() || isInFairQueue
	if e.claim.owned || hasTicket {
		return true
	}
	e.active.wantsTurn = true
	l.work.Continues = l.Any().req.work.Continues
	return e.svc.Runner.Enter(&e.active.turn, e.id.key, l.work, e.active.wake)
}

// attemptDueLocked returns when l makes its next attempt, and false if it makes none.
func (e *entry) attemptDueLocked(now time.Time, l *line) (at time.Time, ok bool) {
	switch {
	case l.isEmpty():
		return at, false
	case l.id == lineFair:
		at, ok = e.fairDueLocked(now, l)
	case !l.tries.isEmpty(): // admitLocked has failed those that need no reply
		return now, true
	default:
		at, ok = e.blockingDueLocked(l)
	}
	if l.mode() == Write && e.grants.live[Write] > 0 {
		// The attempt only looks after tickets. Most holds are short, and it would delay their release.
		at = task.Later(at, e.grants.first().since.Add(e.svc.Runner.RoundTrip()))
	}
	return at, ok
}

// blockingDueLocked is attemptDueLocked for the exclusive line or the readers, if all their calls wait.
func (e *entry) blockingDueLocked(l *line) (at time.Time, ok bool) {
	kind := l.Any().req.kind
	if kind.Queue == nil || l.ticket != nil {
		at = l.nextAttempt
	}
	if e.holdsBlockLocked(l.mode()) { // the release of the local hold wakes the sender
		return at, kind.Queue != nil
	}
	if !at.IsZero() {
		at = task.Sooner(at, l.contender.RefreshAt())
	}
	return at, true
}

// acquireCommandLocked makes an attempt for w, which has no ticket of its own, and for the rest of its line.
func (e *entry) acquireCommandLocked(now time.Time, w *waiter) *command {
	req := &w.req
	l := w.line
	if req.isResume() && w.firstSeq == 0 {
		w.firstSeq = e.table.seq.Load() + 1
	}
	if req.kind.sharesHolderID() && l.blocking > 0 && l.ticket == nil {
		l.ticket = newTicket(w)
		e.nameTicketLocked(l.ticket)
	}
	if !e.claim.owned {
		e.claim.prepareAcquire(req.kind, e.table.newHolderID(req.scope.Owner))
	}
	c := e.newAcquireLocked(now, w)
	switch l.id {
	case lineReaders:
		e.gatherReadersLocked(c)
	case lineExclusive:
		if l.contender.IsQueued() { // a spin lock has no channel, but must refresh the ticket that a plain waiter got
			c.args.Channel = l.contender.Name().Channel
		}
		e.queueAttemptLocked(now, c)
	case lineResume, lineFair:
	}
	if l.ticket != nil {
		c.tickets.join = []*ticket{l.ticket}
		c.args.Ticket = l.ticket.TicketArgs
		c.args.HeartbeatTimeout = req.kind.Queue.HeartbeatTimeout
	}
	// While this client writes, Redis refuses its attempts. Their leases must not prevent a handoff.
	isOnlyForTicket := l.ticket != nil && e.grants.live[Write] > 0
	if !isOnlyForTicket {
		e.claim.leaseRequested(c.args.Lease)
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
	w.line.disarm()
	e.active.attempts++
	w.line.lastSent = e.active.attempts
	// A retry that comes after another process's minimum hold time would run its job a second time.
	shortMinHold := req.minHold > 0 && req.minHold < e.svc.CommandTimeout
	return e.newCommand(command{
		kind:        cmdAcquire,
		grantsLease: true,
		retryEarly:  w.mode == waitTryOnce && shortMinHold,
		build:       req.kind.Acquire,
		args:        args,
		waiter:      w,
		line:        w.line,
		busyCount:   e.active.contention.busyCount,
	})
}
