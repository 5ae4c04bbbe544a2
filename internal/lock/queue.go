package lock

import (
	"errors"
	"slices"
	"time"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/internal/wait"
)

// heartbeatsPerTimeout is how many attempts a queued waiter makes per Queue.HeartbeatTimeout.
const heartbeatsPerTimeout = 3

// ticket is a waiter's position in a queue in Redis. The waiter keeps it even while a local hold blocks it.
type ticket struct {
	id               string            // empty until the first attempt
	sub              wait.Subscription // notifies the waiter that it is next
	subCreated       chan struct{}     // closed when sub is set
	nextAttempt      time.Time
	notified         bool      // since the last attempt was sent
	maybeGranted     bool      // a reply was lost or stale
	mayReappearUntil time.Time // an attempt without a reply may still create the ticket until then
	errAfterDequeue  error     // of a waiterUndoing
}

func newTicket() *ticket { return &ticket{subCreated: make(chan struct{})} }

// hasTicketInRedis reports whether an attempt may have created a ticket for w.
func (w *waiter) hasTicketInRedis() bool { return w.ticket != nil && w.ticket.id != "" }

// hasTicketsLocked reports whether the entry may have tickets in Redis.
func (e *entry) hasTicketsLocked() bool {
	if e.active == nil {
		return false
	}
	return len(e.active.tickets.toDequeue) > 0 || slices.ContainsFunc(e.waiters, (*waiter).hasTicketInRedis)
}

// nextTicketLocked returns the waiter with a ticket whose attempt is due, or else when the next one is due.
//
// A waiter that may have been granted the lock goes first. To the scripts, any other attempt of this client
// would mean that nobody wants that grant.
func (e *entry) nextTicketLocked(now time.Time) (due *waiter, dueAt time.Time) {
	var first *waiter
	headSeen := false
	for _, w := range e.waiters {
		if w.ticket == nil {
			continue
		}
		if w.ticket.maybeGranted {
			return w, time.Time{}
		}
		if w.req.kind.Queue.HeadOnly {
			if headSeen && !w.failsIfBusy() { // a final try needs a reply of its own
				continue
			}
			headSeen = true
		}
		if first == nil || w.ticket.nextAttempt.Before(first.ticket.nextAttempt) {
			first = w
		}
	}
	if first != nil && now.Before(first.ticket.nextAttempt) {
		return nil, first.ticket.nextAttempt
	}
	return first, time.Time{}
}

// queuedAcquireCommandLocked makes an attempt for a waiter with a ticket. It also creates or refreshes the ticket.
func (e *entry) queuedAcquireCommandLocked(now time.Time, w *waiter) *command {
	t, req := w.ticket, &w.req
	if t.id == "" {
		t.id = e.table.newHolderID(req.scope.Owner)
	}
	w.attempted, t.notified = true, false
	c := e.newAcquireLocked(now, w)
	c.args.HolderID = e.table.newHolderID(req.scope.Owner)
	c.args.TicketID = t.id
	c.args.TicketTimeout = req.kind.Queue.TicketTimeout(req.maxWait)
	c.args.HeartbeatTimeout = req.kind.Queue.HeartbeatTimeout
	return c
}

// onQueuedLocked handles a busy reply for a waiter that keeps its ticket.
func (e *entry) onQueuedLocked(now time.Time, w *waiter, ttl time.Duration) {
	if w.state != waiterWaiting { // nobody would close its subscription
		return
	}
	t, queue := w.ticket, w.req.kind.Queue
	if !t.notified { // otherwise the reply is older than the notification
		t.nextAttempt = nextAttemptAt(now, min(e.svc.Waits.Poll, queue.HeartbeatTimeout/heartbeatsPerTimeout), ttl)
	}
	if t.sub == nil {
		t.sub = e.svc.Waits.Subscribe(queue.Channel(e.id.key, t.id))
		close(t.subCreated)
	}
}

// notifyTicketLocked schedules an immediate attempt for a waiter that may be next.
func (e *entry) notifyTicketLocked(t *ticket) {
	t.nextAttempt, t.notified = time.Time{}, true
	e.wakeSenderLocked()
}

// dequeueCommandLocked makes a command that removes the first ticket that is no longer needed.
func (e *entry) dequeueCommandLocked() *command {
	w := e.active.tickets.toDequeue[0]
	kind := w.req.kind
	args := Args{
		Key:           e.id.key,
		Channel:       kind.Channel(e.id.key),
		HolderID:      e.table.newHolderID(w.req.scope.Owner),
		TicketID:      w.ticket.id,
		TicketTimeout: kind.Queue.TicketTimeout(w.req.maxWait),
	}
	if e.claim.owned {
		args.CurrentHolderID = e.claim.holderID
	}
	return &command{kind: cmdDequeue, build: kind.Queue.Dequeue, args: args, waiter: w}
}

// onDequeueReplyLocked handles the outcome of a dequeue. A ticket that can't be removed expires by itself.
func (e *entry) onDequeueReplyLocked(c *command, reply script.Reply) {
	w, tickets := c.waiter, &e.active.tickets
	if reply.ShouldRetry() && len(tickets.toDequeue) < maxTicketCleanups {
		return
	}
	if !tickets.dequeued(w) { // the waiter was requeued meanwhile
		return
	}
	if err := w.ticket.errAfterDequeue; err != nil {
		w.ticket.errAfterDequeue = nil
		e.finishWaiterLocked(w, nil, err)
	}
	if err := reply.Err; err != nil && !errors.Is(err, errs.ErrClosed) && !script.IsWrongType(err) {
		e.afterUnlockLocked(func() {
			e.svc.Log.Warn("holdfast: could not remove the ticket of a canceled waiter; it expires by itself", "name", e.name, "cause", err)
		})
	}
}

// maxTicketCleanups bounds each list of a ticketCleanup while Redis is unavailable.
const maxTicketCleanups = 1000

// ticketCleanup tracks the tickets that must be removed from Redis.
type ticketCleanup struct {
	toDequeue   []*waiter // no longer need their ticket
	mayReappear []*waiter // have an attempt without a reply, which may run after their dequeue
}

// scheduleDequeue schedules the removal of the ticket of w, if it has one.
func (c *ticketCleanup) scheduleDequeue(w *waiter) {
	if w.hasTicketInRedis() {
		c.toDequeue = append(c.toDequeue, w)
	}
}

// cancelDequeue keeps the ticket of a waiter that needs it after all.
func (c *ticketCleanup) cancelDequeue(w *waiter) {
	c.toDequeue = slices.DeleteFunc(c.toDequeue, func(other *waiter) bool { return other == w })
}

// dequeued records one removal of the ticket of w, and reports whether one was scheduled.
func (c *ticketCleanup) dequeued(w *waiter) bool {
	i := slices.Index(c.toDequeue, w)
	if i >= 0 {
		c.toDequeue = slices.Delete(c.toDequeue, i, i+1)
	}
	return i >= 0
}

// trackDelayedAcquire records that an attempt for w may still create its ticket until the given time.
func (c *ticketCleanup) trackDelayedAcquire(w *waiter, until time.Time) {
	w.ticket.mayReappearUntil = until
	if !slices.Contains(c.mayReappear, w) && len(c.mayReappear) < maxTicketCleanups {
		c.mayReappear = append(c.mayReappear, w)
	}
}

// dequeueReappeared schedules a second dequeue for former waiters once their delayed attempt can no longer run.
// A client that is closing doesn't wait for that.
func (c *ticketCleanup) dequeueReappeared(now time.Time, closing bool) {
	c.mayReappear = slices.DeleteFunc(c.mayReappear, func(w *waiter) bool {
		switch {
		case closing:
		case now.Before(w.ticket.mayReappearUntil):
			return false
		case w.state != waiterWaiting:
			c.scheduleDequeue(w)
		}
		return true
	})
}

// nextDue returns when dequeueReappeared has work next, or zero.
func (c *ticketCleanup) nextDue() (at time.Time) {
	for _, w := range c.mayReappear {
		at = earliest(at, w.ticket.mayReappearUntil)
	}
	return at
}
