package lock

import (
	"time"

	"github.com/holdfast-go/holdfast/internal/engine/sched"
)

// A read phase begins with a writer's release, and ends long before the next regular poll. So readers would miss every phase if
// the writers publish nothing. But Redis shows that: the tickets that are left after a phase are removed.

// missedPhasePoll is half of a read phase.
const missedPhasePoll = 500 * time.Millisecond

// readerTicket is what a busy reply says about the ticket of a client's readers.
type readerTicket int64

const (
	readerTicketNone readerTicket = 0 // the attempt has stored none
	readerTicketKept readerTicket = 1
	readerTicketNew  readerTicket = 2
)

// missedPhases is what the readers that share a ticket have missed.
type missedPhases struct {
	sched.Misses
	wasStored bool // the ticket
}

// record notes a busy reply.
func (m *missedPhases) record(now time.Time, ticket readerTicket) {
	if m.wasStored && ticket == readerTicketNew {
		m.Add(now)
	}
	if ticket != readerTicketNone {
		m.wasStored = true
	}
}
