package wait

import (
	_ "embed"
	"time"

	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/conn/throttle"
	"github.com/holdfast-go/holdfast/internal/engine/numbered"
	"github.com/holdfast-go/holdfast/internal/engine/sched"
)

// A queue has one ticket in the queue of clients, which package sched describes.

//go:embed clients.lua
var clientsScript string

// Script must precede the operations in the script of a primitive that has queues. Its acquisitions call share and
// note, and it defines the operation settle.
var Script = sched.Script + clientsScript

// maxDemand limits what one request adds to the demand of a ticket, so that the sum can't overflow.
const maxDemand = 1 << 32

// clientsRequestLocked returns how an ask that is built now uses the queue of clients. The result is zero if it
// doesn't, because no caller waits.
func (q *queue) clientsRequestLocked(now time.Time) sched.Request {
	mode := sched.Wait
	switch {
	case q.name.Channel == "", q.singleAttempts == q.line.Len() && !q.contender.IsQueued():
		return sched.Request{}
	case q.singleAttempts == q.line.Len():
		mode = sched.Take
	case now.Before(q.sliceEnd):
		mode = sched.Keep
	}
	delete(q.loop.offers, q.name.Queue()) // the ask offers what it leaves
	return q.contender.Attempt(now, q.name, mode, q.demand)
}

// withClients returns the operations of an ask, such that they use the queue of clients.
func withClients(ops []numbered.Operation, r *sched.Request) []numbered.Operation {
	args := r.Args()
	first := &ops[0]
	first.Args = script.ArgsOf(args, first.Verb, first.Args)
	first.Verb = "queued"
	return append(ops, numbered.Operation{Verb: "settle", Args: args, OnCancel: numbered.Resolve})
}

// followUp checks on the offers that the operation settle has made, and returns its status.
func (l *Loop) followUp(sender Sender, name sched.Name, reply numbered.Reply) sched.Status {
	status := sched.ParseStatus(reply.Detail)
	if status != (sched.Status{}) {
		l.Scheduler.FollowUp(name.Queue(), status, func() { l.settle(sender, name, (*settlement).offer) })
	}
	return status
}

// settle sends the operation settle by itself, with the request that buildLocked returns, unless that is zero. That runs
// with the mutex held. After an error, the polls of the waiters move the queue on.
func (l *Loop) settle(sender Sender, name sched.Name, buildLocked func(*settlement) sched.Request) {
	l.submit(sender, &settlement{l, sender, name, buildLocked})
}

// settlement is the numbered.Batch of Loop.settle.
type settlement struct {
	loop        *Loop
	sender      Sender
	name        sched.Name
	buildLocked func(*settlement) sched.Request
}

func (*settlement) Work() throttle.Work { return throttle.Work{} }
func (*settlement) OnStuck(error)       {}

func (s *settlement) Build(ops []numbered.Operation, _ int) []numbered.Operation {
	s.loop.mu.Lock()
	defer s.loop.mu.Unlock()
	if r := s.buildLocked(s); r.Mode != "" {
		return append(ops, numbered.Operation{Verb: "settle", Args: r.Args()})
	}
	return ops
}

func (s *settlement) OnReplies(replies []numbered.Reply) {
	defer s.loop.Drain.EndRequest()
	for _, reply := range replies {
		s.loop.followUp(s.sender, s.name, reply)
	}
}

// offer returns the request that offers what is free.
func (s *settlement) offer() sched.Request { return s.loop.Scheduler.Request(s.name, sched.Offer) }

// dueOfferLocked is offer, unless an ask has made that offer since the release.
func (s *settlement) dueOfferLocked() sched.Request {
	if !s.loop.offers[s.name.Queue()] {
		return sched.Request{}
	}
	delete(s.loop.offers, s.name.Queue())
	return s.offer()
}

// Releasing makes the command that is being built pass on the permits that it releases: to the queues of key, whose
// ask saves a round trip that way, or else to other clients. It is for numbered.Operation.OnSend.
func (l *Loop) Releasing(key string, sender Sender, name sched.Name) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, q := range l.queues[key] {
		if q.last.isBlocked() {
			// Unless Redis keeps the turns of all others, an ask in every release would starve them.
			q.yields = !time.Now().Before(q.sliceEnd) && (!q.contender.IsQueued() || !l.Scheduler.CountsSubscribers())
			q.wakeLocked()
		}
	}
	if l.offers[name.Queue()] {
		return
	}
	if l.offers == nil {
		l.offers = make(map[sched.Queue]bool)
	}
	l.offers[name.Queue()] = true
	l.settle(sender, name, (*settlement).dueOfferLocked)
}

// leaveLocked removes the ticket of a queue that has become empty, unless a new queue has taken it over by then.
func (q *queue) leaveLocked() {
	r := q.contender.Leave(q.name)
	q.loop.settle(q.sender, q.name, func(*settlement) sched.Request {
		if next := q.loop.findQueueLocked(q.key, q.variant); next != nil && next.line.Len() > next.singleAttempts {
			return sched.Request{}
		}
		return r
	})
}
