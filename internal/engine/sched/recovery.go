package sched

import "time"

// recovery is what a client remembers of its ticket, so that it recovers if the queue takes it for dead. The client
// can't tell why that happened: its messages may be lost, late or uncounted. So it stops relying on them for this turn.
type recovery struct {
	arrival  int64  // see Status.Arrival; 0 without a ticket
	restores Misses // each time that the ticket was put back at that arrival
}

// record notes the status of an attempt.
func (r *recovery) record(status Status) {
	switch {
	case status.Place < Front:
		*r = recovery{}
	case status.Arrival == 0:
	case status.Arrival == r.arrival:
		r.restores.Add(time.Now())
	default:
		*r = recovery{arrival: status.Arrival}
	}
}
