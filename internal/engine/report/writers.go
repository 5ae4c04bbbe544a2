package report

import (
	"cmp"
	"slices"
)

// A reader can't join the readers that hold a lock while any writer waits for them. Which writer that is doesn't matter:
// under traffic they come and go, and the reader stays blocked. So a cycle names one writer only as evidence.
// Writers that each wait for two seconds are found; those that give up within one never get into a report.

// writers is the reported waits for write locks, by key. Those of the newest reports come first.
type writers map[Text][]Waiter

func (v View) writers() writers {
	all := make(writers)
	for _, r := range v.Reports {
		for i := range r.Waits {
			if w := &r.Waits[i]; w.Kind == kindWrite {
				all[w.Key] = append(all[w.Key], Waiter{r, w})
			}
		}
	}
	for _, waiters := range all {
		slices.SortStableFunc(waiters, func(a, b Waiter) int { return cmp.Compare(b.WrittenAt, a.WrittenAt) })
	}
	return all
}

// between returns a writer that goes before reader and waits for h, if there is one.
func (all writers) between(reader Waiter, h Holder, now int64) (Waiter, bool) {
	if reader.Kind == kindRead && reader.Reenters == 0 {
		for _, w := range all[reader.Key] {
			if w.isCurrent(now) && w.canDeadlock() && w.IsBlockedBy(h.Hold, h.Report == w.Report) {
				return w, true
			}
		}
	}
	return Waiter{}, false
}

// chooseVictim returns c, beginning with a writer if that must be its victim. The failure of a writer ends the cycle only
// if no other waits or is about to, so it is the last resort.
func (all writers) chooseVictim(c Cycle) Cycle {
	if c[0].Waiter.Breakable {
		return c
	}
	for i, s := range c {
		if w := s.Waiter; c.isQueuedWriter(i) && w.Breakable && len(all[w.Key]) == 1 {
			return slices.Concat(c[i:], c[:i])
		}
	}
	return c
}

// isQueuedWriter reports whether step i is a writer that the previous step is queued behind.
func (c Cycle) isQueuedWriter(i int) bool { return c[(i+len(c)-1)%len(c)].Blocker.Hold == nil }

// takenAt returns when the snapshot of step i was taken. A queued writer's client may report only once, before it knows
// the server's clock. Then the time of the write has to do.
func (c Cycle) takenAt(i int) int64 {
	w := c[i].Waiter
	if w.TakenAt == 0 && c.isQueuedWriter(i) {
		return w.WrittenAt
	}
	return w.TakenAt
}
