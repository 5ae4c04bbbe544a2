package lock

import (
	"errors"
	"slices"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/conn/script"
)

const (
	// heartbeatsPerTimeout is how often a ticket is refreshed per Queue.HeartbeatTimeout.
	heartbeatsPerTimeout = 3
	// maxTicketsPerCommand limits each list of tickets in a command, during which Redis does nothing else.
	maxTicketsPerCommand = 500
	// maxTicketCleanups bounds the memory of a ticketCleanup in a long outage. Further tickets expire by themselves.
	maxTicketCleanups = 100_000
)

// ticketState is what this client knows about a ticket.
type ticketState uint8

const (
	ticketJoining ticketState = iota // Redis hasn't confirmed it
	ticketQueued
	ticketLeaving // it is in a ticketCleanup
	ticketGone
)

// ticket is a position in a queue in Redis. It belongs to one waiter of a fair lock, or to all readers or all
// writers of a client. It is kept even while a local hold blocks them.
type ticket struct {
	TicketArgs         // the ID is empty until it is first sent
	waiter     *waiter // that it was created for
	state      ticketState

	requeued         bool         // it has gone to the end of a fair lock's queue because its waiter's deadline is near
	maybeGranted     bool         // the reply to a fair lock's attempt for it was lost or stale
	mayReappearUntil time.Time    // an attempt without a reply may still create it until then
	errAfterDequeue  error        // of a waiterUndoing
	missed           missedPhases // of readers
}

func newTicket(w *waiter) *ticket {
	return &ticket{Timeout: w.req.kind.Queue.TicketTimeout(w.req.maxWait), waiter: w}
}

func (t *ticket) String() string { return t.waiter.String() }

// isListed is for fairQueue.joining.
func (t *ticket) isListed() bool { return t.state == ticketJoining }

// isWanted reports whether somebody waits with t.
func (t *ticket) isWanted() bool { return t.state == ticketJoining || t.state == ticketQueued }

// nameTicketLocked gives t its ID before it is first sent.
func (e *entry) nameTicketLocked(t *ticket) {
	if t.ID == "" {
		t.ID = e.table.newHolderID(t.waiter.req.scope.Owner)
	}
}

// ticketArgs returns the tickets as arguments of a script.
func ticketArgs(tickets []*ticket) []TicketArgs {
	args := make([]TicketArgs, len(tickets))
	for i, t := range tickets {
		args[i] = t.TicketArgs
	}
	return args
}

// firstBatch returns as many of the tickets as one command takes.
func firstBatch(tickets []*ticket) []*ticket {
	return slices.Clip(tickets[:min(len(tickets), maxTicketsPerCommand)])
}

// heartbeatInterval returns how often a line whose waiters have tickets makes an attempt.
func (e *entry) heartbeatInterval(q *Queue) time.Duration {
	return min(e.svc.Waits.Poll, q.HeartbeatTimeout/heartbeatsPerTimeout)
}

// hasTicketsLocked reports whether the entry may have tickets in Redis.
func (e *entry) hasTicketsLocked() bool {
	if e.active == nil {
		return false
	}
	for l := range e.active.waiters.allLines() {
		if l.ticket != nil || l.contender.IsQueued() || (l.id == lineFair && l.First() != nil) {
			return true
		}
	}
	return e.active.tickets.len() > 0
}

// dequeueCommandLocked makes a command that removes tickets that are no longer needed.
func (e *entry) dequeueCommandLocked() *command {
	tickets := firstBatch(e.active.tickets.toDequeue)
	req := &tickets[0].waiter.req
	if req.kind.Queue.PerClient {
		tickets = tickets[:1]
	}
	args := Args{
		Key:      e.id.key,
		Channel:  req.kind.Channel(e.id.key),
		HolderID: e.table.newHolderID(req.scope.Owner),
		Batch:    TicketBatch{Remove: ticketArgs(tickets)},
	}
	if e.claim.owned || e.abandoned {
		args.CurrentHolderID = e.claim.holderID
	}
	return e.newCommand(command{kind: cmdDequeue, build: req.kind.Queue.Dequeue, args: args, tickets: sentTickets{remove: tickets}})
}

// onDequeueReplyLocked handles the outcome of a dequeue. A ticket that can't be removed expires by itself.
func (e *entry) onDequeueReplyLocked(c *command, reply script.Reply) {
	if reply.ShouldRetry() {
		return
	}
	cleanup := &e.active.tickets
	cleanup.toDequeue = cleanup.toDequeue[len(c.tickets.remove):]
	for _, t := range c.tickets.remove {
		t.state = ticketGone
		t.maybeGranted = false
		if err := t.errAfterDequeue; err != nil {
			t.errAfterDequeue = nil
			e.finishWaiterLocked(t.waiter, nil, err)
		}
	}
	if err := reply.Err; err != nil && !errors.Is(err, errs.ErrClosed) && !script.IsWrongType(err) {
		e.afterUnlockLocked(func() {
			e.svc.Notify.Log.Warn("holdfast: could not remove the ticket of a canceled waiter; it expires by itself", "name", e.name, "cause", err)
		})
	}
}

// ticketCleanup tracks the tickets that must be removed from Redis. A command removes a prefix of a list.
type ticketCleanup struct {
	toDequeue   []*ticket // by a command of their own, which also releases what was granted to them
	withAcquire []*ticket // by the next attempt of the fair line
	mayReappear []*ticket // have an attempt without a reply, which may run after their removal
	recheckAt   time.Time // the earliest mayReappearUntil
}

func (c *ticketCleanup) len() int { return len(c.toDequeue) + len(c.withAcquire) }

// leave schedules the removal of a ticket that nobody wants any more. t may be nil.
func (c *ticketCleanup) leave(t *ticket) {
	if t != nil && t.isWanted() {
		c.schedule(t)
	}
}

func (c *ticketCleanup) schedule(t *ticket) {
	t.state = ticketLeaving
	switch {
	case t.maybeGranted:
		c.toDequeue = append(c.toDequeue, t)
	case t.ID == "" || c.len() >= maxTicketCleanups:
		t.state = ticketGone
	case t.waiter.line.id == lineFair:
		c.withAcquire = append(c.withAcquire, t)
	default:
		c.toDequeue = append(c.toDequeue, t)
	}
}

// markMaybeGranted records that the reply to an attempt for t was lost. If its waiter has left meanwhile, the
// ticket needs a dequeue, which releases the grant.
func (c *ticketCleanup) markMaybeGranted(t *ticket) {
	needsDequeue := !t.isWanted() && !t.maybeGranted
	t.maybeGranted = true
	if needsDequeue {
		c.withAcquire = slices.DeleteFunc(c.withAcquire, func(other *ticket) bool { return other == t })
		c.schedule(t)
	}
}

// dequeueAll is called when no attempt will come that could remove tickets.
func (c *ticketCleanup) dequeueAll() {
	c.toDequeue = append(c.toDequeue, c.withAcquire...)
	c.withAcquire = nil
}

// trackDelayedAcquire records that an attempt may still create t until the given time.
func (c *ticketCleanup) trackDelayedAcquire(t *ticket, until time.Time) {
	if t.mayReappearUntil.IsZero() {
		if len(c.mayReappear) >= maxTicketCleanups {
			return
		}
		c.mayReappear = append(c.mayReappear, t)
	}
	t.mayReappearUntil = task.Later(t.mayReappearUntil, until)
	c.recheckAt = task.Sooner(c.recheckAt, until)
}

// dequeueReappeared schedules a second removal of unwanted tickets once their delayed attempt can no longer run.
// A client that is closing doesn't wait for that.
func (c *ticketCleanup) dequeueReappeared(now time.Time, closing bool) {
	if closing {
		c.mayReappear = nil
		c.recheckAt = time.Time{}
	}
	if now.Before(c.recheckAt) {
		return
	}
	c.recheckAt = time.Time{}
	c.mayReappear = slices.DeleteFunc(c.mayReappear, func(t *ticket) bool {
		if now.Before(t.mayReappearUntil) {
			c.recheckAt = task.Sooner(c.recheckAt, t.mayReappearUntil)
			return false
		}
		t.mayReappearUntil = time.Time{}
		if t.state == ticketGone {
			c.schedule(t)
		}
		return true
	})
}
