package report

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// suspect is a cycle that this client has seen and is part of.
type suspect struct {
	seenAt   int64     // by the server's clock, for the first time
	lastSeen time.Time // by this client's
	reported bool
	victim   string            // see Cycle.victim
	seqs     map[string]uint64 // by client, of the reports in which it was first seen
}

// key is equal for cycles of the same waits and holds, whichever writers their readers are queued behind.
func (c Cycle) key() string {
	var parts []string
	for i, s := range c {
		if !c.isQueuedWriter(i) {
			parts = append(parts, s.Waiter.key())
		}
		if h := s.Blocker; h.Hold != nil {
			parts = append(parts, fmt.Sprintf("%s hold %d", h.Client, h.ID))
		}
	}
	slices.Sort(parts)
	return strings.Join(parts, " ")
}

func (w Waiter) key() string { return fmt.Sprintf("%s wait %d", w.Client, w.ID) }

// victim identifies the wait that must fail, or is "" if none can.
func (c Cycle) victim() string {
	if !c[0].Waiter.Breakable {
		return ""
	}
	return c[0].Waiter.key()
}

// isConfirmedBy reports whether all other clients in c have taken their snapshots after the cycle was first seen.
func (s *suspect) isConfirmedBy(c Cycle, own *Report) bool {
	for i, step := range c {
		// The time alone isn't enough if the server's clock was set back.
		w := step.Waiter
		isNewer := c.takenAt(i) > s.seenAt && w.Seq > s.seqs[w.Client]
		if w.Report != own && !isNewer {
			return false
		}
	}
	return true
}

// detect finds this client's cycles in view, and acts on those that an earlier tick saw and newer reports confirm.
func (r *Reporter) detect(s *Snapshot, view View, own *Report) {
	suspects := make(map[string]suspect)
	for key, earlier := range r.suspects {
		if s.Now.Sub(earlier.lastSeen) < lifetime { // a tick without a reply must not make it count twice
			suspects[key] = earlier
		}
	}
	for _, c := range view.cycles() {
		if !slices.ContainsFunc(c, func(step Step) bool { return step.Waiter.Report == own }) {
			continue
		}
		found, isKnown := suspects[c.key()]
		switch {
		case c.victim() != "" && c.victim() != found.victim: // a new victim needs its own confirmation
			found.victim = c.victim()
			found.reported = false
			fallthrough
		case !isKnown, view.Now > 0 && view.Now < found.seenAt: // or the server's clock was set back
			found.seenAt = view.Now
			found.seqs = make(map[string]uint64)
			for _, step := range c {
				found.seqs[step.Waiter.Client] = step.Waiter.Seq
			}
		case !found.reported && found.isConfirmedBy(c, own):
			found.reported = true
			found.victim = c.victim() // if there is none now, a later one still counts as new
			r.onDeadlock(s, c, own, view.Now)
		}
		found.lastSeen = s.Now
		suspects[c.key()] = found
	}
	r.suspects = suspects
}

// onDeadlock announces a confirmed cycle, and breaks it if this client has its victim.
func (r *Reporter) onDeadlock(s *Snapshot, c Cycle, own *Report, now int64) {
	err := r.cfg.OnDeadlock(c, now)
	if victim := c[0].Waiter; victim.Report == own && victim.Breakable {
		i := slices.IndexFunc(s.waits, func(g *waitGroup) bool { return g.ID == victim.ID })
		for _, fail := range s.waits[i].fails {
			fail(err)
		}
	}
}
