package lock

import (
	"slices"
	"strings"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/engine/sched"
)

// Each waiter of a fair lock has a ticket, and the local line has the same order as the queue in Redis. So only the
// first waiter makes attempts, and only its channel has a subscription. Its attempts carry a TicketBatch that
// adds, refreshes and removes the tickets of the others.
//
// A waiter whose deadline is near gives up its ticket if others wait behind it. It leaves with an attempt, so a
// free lock is granted whenever its queue moves. Otherwise, under overload, each notification would reach a ticket
// that is already on its way out.
//
// If none of this client's callers waits behind it, the attempt moves its ticket to the end of the queue instead, once.
// Other clients go first, and it still gets a lock that they don't want. Under overload it has left before its turn comes again.

// fairQueue is the work that the tickets of the fair line need.
type fairQueue struct {
	joining     roster[*ticket]
	toRefresh   []*ticket // the rest of the current round of heartbeats
	heartbeatAt time.Time // when the next round begins; zero if there is no ticket
}

// sentTickets are the tickets of a command, in the lists of a TicketBatch.
type sentTickets struct {
	attempt                      *ticket // that an acquire is for; nil if it doesn't queue
	remove, refresh, join, leave []*ticket
}

// takeTicketLocked puts a waiter of a fair lock at the end of its line, with a new ticket.
func (e *entry) takeTicketLocked(w *waiter) {
	if e.active.fair == nil {
		e.active.fair = &fairQueue{}
	}
	w.ticket = newTicket(w)
	w.line.Join(w)
	e.active.fair.joining.push(w.ticket)
}

// fairDueLocked returns when the fair line l makes its next attempt, and false if it makes none.
func (e *entry) fairDueLocked(now time.Time, l *line) (time.Time, bool) {
	first := l.First()
	if first == nil {
		return now, !l.tries.isEmpty()
	}
	q := e.active.fair
	if first.ticket.state == ticketQueued {
		e.subscribeLocked(l, first.req.kind.Queue.Channel(e.id.key, first.ticket.ID))
	}
	hasWork := !q.joining.isEmpty() || len(q.toRefresh) > 0 || len(e.active.tickets.withAcquire) > 0
	if hasWork || !l.tries.isEmpty() || l.nextAttempt.IsZero() {
		return now, true
	}
	at := task.Sooner(l.nextAttempt, q.heartbeatAt)
	if first != l.Last() || !first.ticket.requeued {
		at = task.Sooner(at, first.Deadline.NearAt(e.lastAttemptNeedLocked()))
	}
	return at, true
}

// lastAttemptNeedLocked returns how long before its deadline a waiter makes its last attempt. That attempt may have
// to wait for a command in flight.
func (e *entry) lastAttemptNeedLocked() time.Duration {
	return e.needBeforeAcquireLocked() + 2*e.svc.Runner.RoundTrip()
}

// maybeGrantedLocked returns the waiter that Redis may have granted a fair lock to, or nil. It goes first. To the
// scripts, any other attempt of this client would mean that nobody wants that grant.
func (e *entry) maybeGrantedLocked() *waiter {
	if l := e.lineLocked(lineFair); l != nil {
		if w := l.First(); w != nil && w.ticket.maybeGranted {
			return w
		}
	}
	return nil
}

// fairCommandLocked makes the next attempt of the fair line l.
func (e *entry) fairCommandLocked(now time.Time, l *line) *command {
	if l.First() == nil {
		return e.acquireCommandLocked(now, l.tries.first())
	}
	w := l.First()
	for !w.ticket.maybeGranted && w != l.Last() && w.Deadline.IsNear(now, e.needBeforeAcquireLocked()) {
		e.active.tickets.leave(w.ticket) // a grant would come too late
		l.PassOver(w)
		w = l.First()
	}
	sent := e.fairBatchLocked(now, l)
	c := e.newAcquireLocked(now, w)
	c.tickets = sent
	c.args.HolderID = e.table.newHolderID(w.req.scope.Owner) // later than the IDs of the tickets
	c.args.Ticket = w.ticket.TicketArgs
	c.args.HeartbeatTimeout = w.req.kind.Queue.HeartbeatTimeout
	c.args.Batch = TicketBatch{
		Remove:  ticketArgs(sent.remove),
		Refresh: ticketArgs(sent.refresh),
		Join:    ticketArgs(sent.join),
		Leave:   ticketArgs(sent.leave),
		Requeue: w == l.Last() && !w.ticket.requeued && w.Deadline.IsNear(now, e.lastAttemptNeedLocked()),
	}
	return c
}

// fairBatchLocked chooses the tickets of an attempt for the first waiter of l.
func (e *entry) fairBatchLocked(now time.Time, l *line) sentTickets {
	q := e.active.fair
	first := l.First()
	last := l.Last()
	sent := sentTickets{attempt: first.ticket, remove: firstBatch(e.active.tickets.withAcquire)}

	if len(q.toRefresh) == 0 && !now.Before(q.heartbeatAt) {
		q.heartbeatAt = now.Add(first.req.kind.Queue.HeartbeatTimeout / heartbeatsPerTimeout)
		for w := range l.waiting() {
			if w.ticket.state == ticketQueued {
				q.toRefresh = append(q.toRefresh, w.ticket)
			}
		}
	}
	q.toRefresh = slices.DeleteFunc(q.toRefresh, func(t *ticket) bool { return !t.isWanted() })
	sent.refresh = firstBatch(q.toRefresh)

	for t := range q.joining.all() {
		if len(sent.refresh)+len(sent.join) >= maxTicketsPerCommand && t != first.ticket { // heartbeats go first
			break
		}
		e.nameTicketLocked(t)
		sent.join = append(sent.join, t)
	}

	need := e.lastAttemptNeedLocked()
	for w := range l.waiting() {
		if w == last || !w.Deadline.IsNear(now, need) || w.ticket.ID == "" || len(sent.leave) == maxTicketsPerCommand {
			break
		}
		if !w.failsIfBusy() {
			sent.leave = append(sent.leave, w.ticket)
		}
	}
	for w := range l.tries.all() {
		if t := w.ticket; t != nil && t.ID != "" && t.isWanted() && len(sent.leave) < maxTicketsPerCommand {
			sent.leave = append(sent.leave, t)
		}
	}
	return sent
}

// onFairBatchLocked handles the part of a reply that concerns the tickets. The script has applied the whole batch.
func (e *entry) onFairBatchLocked(now time.Time, c *command, res result) {
	l := c.line
	q := e.active.fair
	sent := c.tickets
	e.active.tickets.withAcquire = e.active.tickets.withAcquire[len(sent.remove):]
	q.toRefresh = q.toRefresh[len(sent.refresh):]
	for _, t := range sent.remove {
		t.state = ticketGone
	}
	for _, t := range sent.join {
		if t.state == ticketJoining {
			t.state = ticketQueued
		}
	}
	for _, t := range sent.leave {
		if t.isWanted() && (t != sent.attempt || res.code != codeOK) {
			t.state = ticketGone
		}
	}
	if c.args.Batch.Requeue {
		sent.attempt.requeued = true
	}
	l.attemptAfter(now, e.heartbeatInterval(c.waiter.req.kind.Queue), res.ttl)
	e.rejoinLocked(l, res.missing)
}

// settleFairLineLocked passes over each waiter whose ticket c has removed from Redis, and prepares the next
// attempt. head is the first ticket in Redis if the lock is free.
func (e *entry) settleFairLineLocked(c *command, head string) {
	l := c.line
	for _, t := range c.tickets.leave {
		if w := t.waiter; w.ticket == t && !t.isWanted() && w.IsInLine() && !w.IsPassedOver() {
			l.PassOver(w)
		}
	}
	if !strings.HasPrefix(head, e.svc.ClientID+":") {
		return
	}
	for w := range l.waiting() {
		if w.ticket.ID != head {
			continue
		}
		if w != l.First() { // after a retry, Redis may have another order
			l.JoinFront(w)
		}
		l.attemptNow()
		return
	}
}

// rejoinLocked moves the waiters whose tickets Redis no longer has to the end of the line, with new tickets. That
// happens after their heartbeat has lapsed, or after Redis has lost its data.
func (e *entry) rejoinLocked(l *line, missing []string) {
	if len(missing) == 0 {
		return
	}
	isMissing := make(map[string]bool, len(missing))
	for _, id := range missing {
		isMissing[id] = true
	}
	for _, w := range slices.Collect(l.waiting()) {
		if isMissing[w.ticket.ID] && w.ticket.isWanted() {
			w.ticket.state = ticketGone
			e.takeTicketLocked(w)
		}
	}
	e.active.fair.heartbeatAt = time.Time{} // the other tickets may be missing too
}

// rejoinIfWaitingLocked gives w a new ticket if it couldn't use the grant for which Redis took its old one.
func (e *entry) rejoinIfWaitingLocked(w *waiter) {
	if w.state == waiterWaiting {
		e.takeTicketLocked(w)
	}
}

// rejoinLastLocked gives the last waiter that gave up its ticket a new one, because nobody else in l has one. It
// reports whether there was such a waiter.
func (e *entry) rejoinLastLocked(l *line) bool {
	for w := range l.PassedOver(sched.AnySize) {
		if !w.failsIfBusy() {
			e.takeTicketLocked(w)
			w.ticket.requeued = true
			return true
		}
	}
	return false
}
