package lock

import "time"

// A read phase begins with a writer's release, and ends long before the next regular poll. So readers that get no
// notifications would miss every phase. They can't tell that from their subscription, because PUBLISH may be what is denied.
// But Redis shows it: the tickets that are left after a phase are removed. Readers that find their ticket gone
// therefore poll faster for a while, as package sched does for the queue of clients.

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
	wasStored bool // the ticket
	count     int
	foundAt   time.Time // of the last miss
}

// record notes a busy reply.
func (m *missedPhases) record(now time.Time, ticket readerTicket) {
	if m.wasStored && ticket == readerTicketNew {
		m.count++
		m.foundAt = now
	}
	if ticket != readerTicketNone {
		m.wasStored = true
	}
}

// pollInterval shortens poll after a miss, but only for the length of poll, because the next write hold may last for hours.
// Each further miss doubles that time.
func (m *missedPhases) pollInterval(now time.Time, poll time.Duration) time.Duration {
	if m.count == 0 || now.Sub(m.foundAt)>>(m.count-1) >= poll {
		return poll
	}
	return min(poll, missedPhasePoll)
}
