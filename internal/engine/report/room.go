package report

import (
	"time"

	"github.com/holdfast-go/holdfast/internal/engine/hold"
)

// Every write lists all fields of the hash, so it has room for the waits of only 100 clients. A priority decides which.

// priority is how many other clients may have a part "waits" for a client to get one too. That is the part that deadlock
// detection reads. Beyond that number the waits are stored as the part "queued", which the first kind displaces.
type priority int

const (
	priorityStanding    priority = 0   // it is that of an election's candidate
	priorityBehind      priority = 20  // a client that is ahead in the queue shows that the lock is wanted
	priorityOrdinary    priority = 40  // it may show that a holder hangs
	priorityWriter      priority = 60  // a reader in a cycle may be queued behind it
	priorityFirstWriter priority = 80  // the same, and it reports at every tick
	priorityInsideHold  priority = 100 // it can be part of a cycle
)

// IsFull reports whether the hash has no room for the waits of another client.
func (v View) IsFull() bool {
	waiting := 0
	for _, r := range v.Reports {
		waiting += min(len(r.Waits), 1)
	}
	return waiting >= int(priorityInsideHold)
}

// maxRoomBackoff bounds the time for which a client leaves out a part that had no room.
const maxRoomBackoff = time.Minute

// priority returns the highest priority of the waits, which encodeWaits made from the first groups of s.
func (s *Snapshot) priority(waits []Wait) (highest priority) {
	for i := range waits {
		highest = max(highest, waits[i].priority(s.waits[i].Behind))
	}
	return highest
}

func (w *Wait) priority(isBehind bool) priority {
	switch {
	case w.canDeadlock() && len(w.Inside) > 0:
		return priorityInsideHold
	case w.canDeadlock() && !isBehind:
		return priorityFirstWriter
	case w.canDeadlock():
		return priorityWriter
	case w.Role == hold.Standing && len(w.Inside) == 0 && w.isLock():
		return priorityStanding
	case isBehind, w.Role == hold.Standing && len(w.Inside) == 0: // a limiter may be the bottleneck
		return priorityBehind
	}
	return priorityOrdinary
}

// room remembers the parts that Redis had no room for. The client leaves them out for a while, and still writes the other.
type room struct {
	waits, holds backoff
	refusedAt    priority // of the waits
}

// admitsWaits reports whether waits of priority p are worth sending.
func (r *room) admitsWaits(now time.Time, p priority) bool {
	return p > r.refusedAt || !now.Before(r.waits.until)
}

func (r *room) admitsHolds(now time.Time) bool { return !now.Before(r.holds.until) }

// record notes the outcome of a write. It reports whether waits that can be part of a cycle have begun to be left out.
func (r *room) record(now time.Time, req request, view View) (isFirstRefusal bool) {
	if view.holdsLeftOut {
		r.holds.refused(now, maxRoomBackoff)
	} else if req.holds != "" {
		r.holds = backoff{}
	}
	if req.waits == "" {
		return false
	}
	if !view.waitsLeftOut || req.priority > r.refusedAt {
		r.waits = backoff{}
	}
	r.refusedAt = req.priority
	return view.waitsLeftOut && r.waits.refused(now, maxRoomBackoff) && req.priority == priorityInsideHold
}
