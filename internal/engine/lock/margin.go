package lock

import "time"

// The context of a hold ends when its lease expires, one safety margin before its key does, so that the
// holder has time to stop. Other clients wait for the key to expire. This client could release or take over
// its own key at once, so an expired grant stays in entry.lapsed until the margin has passed or its holder
// calls Hold.Unlock. It blocks local waiters, and Redis still counts it. The same holds for a grant that has
// reached its maximum hold time (limit.go).

// lapsedGrant is a grant as a member of a lapsedSet.
type lapsedGrant struct{ *grant }

func (g lapsedGrant) isListed() bool { return g.margin != nil }

// lapsedSet is the expired grants within their safety margin.
type lapsedSet struct {
	roster[lapsedGrant]
	holds   counts
	soonest *heldLease // no margin ends before that of this lease
}

// lapseLocked ends a live grant, and starts the safety margin of the lease margin for it.
func (e *entry) lapseLocked(now time.Time, g *grant, margin *heldLease, cause error) {
	hadHolder := g.state != grantPending
	if hadHolder && margin != g.lease { // before the grant ends, or Shutdown could see neither
		e.svc.Drain.CountOverdue(1)
	}
	e.revokeGrantLocked(now, g, cause)
	if hadHolder { // a claim that is left without grants is released
		e.beginMarginLocked(now, g, margin)
		g.noteLostReentry()
	}
}

func (e *entry) beginMarginLocked(now time.Time, g *grant, margin *heldLease) {
	if e.lapsed == nil {
		e.lapsed = &lapsedSet{}
	}
	g.margin = margin
	e.lapsed.push(lapsedGrant{g})
	e.lapsed.holds[g.kind.Mode]++
	e.lapsed.considerSoonest(now, margin)
}

// isOverdue reports whether g is lapsed although its lease hasn't expired.
func (g *grant) isOverdue() bool { return g.margin != nil && g.margin != g.lease }

func (g *grant) leaveMargin() {
	if g.isOverdue() {
		g.entry.svc.Drain.CountOverdue(-1)
	}
	g.margin = nil
}

func (s *lapsedSet) considerSoonest(now time.Time, l *heldLease) {
	if s.soonest == nil || l.untilMarginEnd(now) < s.soonest.untilMarginEnd(now) {
		s.soonest = l
	}
}

// counts returns the number of lapsed grants. s may be nil.
func (s *lapsedSet) counts() counts {
	if s == nil {
		return counts{}
	}
	return s.holds
}

// grants returns a copy of the lapsed grants. s may be nil.
func (s *lapsedSet) grants() []lapsedGrant {
	if s == nil {
		return nil
	}
	return s.list()
}

// endMarginsLocked ends the margins that have passed, and sets the timer for the next.
func (e *entry) endMarginsLocked(now time.Time) {
	for e.lapsed != nil {
		if at := now.Add(e.lapsed.soonest.untilMarginEnd(now)); now.Before(at) {
			e.setTimerLocked(now, at)
			break
		}
		lapsed := e.lapsed
		lapsed.soonest = nil
		for _, g := range lapsed.list() {
			if g.margin.untilMarginEnd(now) <= 0 {
				e.endMarginLocked(now, g.grant)
			} else {
				lapsed.considerSoonest(now, g.margin)
			}
		}
	}
}

// endMarginLocked forgets g if it is lapsed. If no grant is left, the claim expires with the lease of g,
// or else is released.
func (e *entry) endMarginLocked(now time.Time, g *grant) {
	if g.margin == nil {
		return
	}
	expired := !g.isOverdue()
	g.leaveMargin()
	e.lapsed.holds[g.kind.Mode]--
	if e.lapsed.isEmpty() {
		e.lapsed = nil
	}
	if expired && !e.isHeldLocked() {
		e.claim.expired(now, g.lease, e.svc.Lease)
	}
	e.wakeSenderLocked()
}

// dropMarginsLocked forgets the lapsed grants before their margin has passed.
func (e *entry) dropMarginsLocked() {
	for _, g := range e.lapsed.grants() {
		g.leaveMargin()
	}
	e.lapsed = nil
}
