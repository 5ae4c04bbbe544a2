package sched

import "time"

// recovery is what a client remembers of its ticket, so that it recovers if the queue takes it for dead. The client
// can't tell why that happened: its messages may be lost, late or uncounted. So it stops relying on them for this turn.
type recovery struct {
	arrival    int64 // see Status.Arrival; 0 without a ticket
	restores   int   // how often the ticket has been put back at that arrival
	restoredAt time.Time
}

// record notes the status of an attempt.
func (r *recovery) record(status Status) {
	switch {
	case status.Place < Front:
		*r = recovery{}
	case status.Arrival == 0:
	case status.Arrival == r.arrival:
		r.restores++
		r.restoredAt = time.Now()
	default:
		*r = recovery{arrival: status.Arrival}
	}
}

// pollInterval shortens poll for a restored ticket: at the front, so that the client finds an offer within its grace
// without a message. The interval grows with the place, which limits the load after a whole queue was lost. It applies
// for the length of poll, because the name may stay held for hours. Each further restore doubles that time.
func (r *recovery) pollInterval(now time.Time, place Place, poll time.Duration) time.Duration {
	if r.restores == 0 || now.Sub(r.restoredAt)>>(r.restores-1) >= poll {
		return poll
	}
	return min(poll, time.Duration(place)*minGrace/2)
}
