package sched

import (
	"maps"
	"time"
)

// A silent rival is another client of a name that can't announce its releases, because Redis refuses its PUBLISH. A client with
// channels would sleep through those releases. So the rival's script notes the refusal in the header of the name's queue, every
// status reports that for refusal_life (store.lua), and a client that gets such a status polls for that name.
//
// A client gets no such status if it waits outside a queue of clients, as for a fair lock or a latch, if it only reads and does so
// rarely, or if no client was waiting at the last release. It then waits one poll interval longer.
//
// A client's budget doesn't bound the polls of a fleet, so the rule must stay narrow and short. If it covered all names of a
// client, or lasted a minute, one client that visits two names a second would saturate the Redis of a healthy fleet.

// rivalMemory is how long such a status makes the waiters for its key poll. It bridges the times in which the queue is empty.
const rivalMemory = 2 * time.Second

// silentRivals has the keys on which a client has lately met one.
type silentRivals struct {
	until   map[string]time.Time
	sweptAt time.Time // when the ended entries were last removed
}

func (r *silentRivals) hasOn(now time.Time, key string) bool { return now.Before(r.until[key]) }

// recordSilentRival makes the waiters for key poll from their next Arm on.
func (s *Scheduler) recordSilentRival(key string) {
	s.refusals.mu.Lock()
	defer s.refusals.mu.Unlock()
	r, now := &s.refusals.rivals, time.Now()
	if now.Sub(r.sweptAt) >= rivalMemory {
		maps.DeleteFunc(r.until, func(_ string, until time.Time) bool { return !now.Before(until) })
		r.sweptAt = now
	}
	if r.until == nil {
		r.until = make(map[string]time.Time)
	}
	r.until[key] = now.Add(rivalMemory)
}
