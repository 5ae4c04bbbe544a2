package lock

import (
	"slices"

	"github.com/holdfast-go/holdfast/internal/engine/hold"
	"github.com/holdfast-go/holdfast/internal/engine/report"
)

var (
	_ report.Source    = (*table)(nil)
	_ report.Enclosing = (*grant)(nil)
)

// ReportWaits implements report.Source.
func (t *table) ReportWaits(s *report.Snapshot) {
	for _, e := range t.snapshot() {
		e.reportWaits(s)
	}
}

func (e *entry) reportWaits(s *report.Snapshot) {
	e.lock()
	defer e.unlock()
	if e.active == nil {
		return
	}
	failure := e.active.retry.lastErr
	lastError := func() error { return failure }
	for _, op := range e.pending { // a re-entry or a rollback waits only for Redis
		if w := op.waiter; w != nil && w.req.blocks {
			s.AddWait(report.LocalWait{LocalItem: e.describeWaiterLocked(w), Unpublished: true, LastError: lastError})
		}
	}
	waiters := e.active.waiters.list()
	for _, w := range waiters {
		if e.isExplainedLocked(w) {
			s.Explain(e.id.key, w.req.callSite)
		}
		isStuckTry := !w.req.blocks && s.Now.Sub(w.req.start) >= report.Stuck // as with a long command timeout
		if isStuckTry && !w.req.unreported {
			s.AddWait(report.LocalWait{LocalItem: e.describeWaiterLocked(w), Unpublished: true, LastError: lastError})
		}
	}
	// A quorum reports its own wait, which outlasts its requests to the members.
	waiters = slices.DeleteFunc(waiters, func(w *waiter) bool {
		return !w.req.blocks || w.req.unreported || w.req.role == hold.QuorumMember
	})
	hasLongHold := e.grants.len() > 0 && s.IsSlow(e.grants.first().since)
	if !hasLongHold && !slices.ContainsFunc(waiters, func(w *waiter) bool { return s.IsSlow(w.req.start) }) {
		return
	}
	for _, w := range waiters {
		if w.reportID == 0 {
			w.reportID = s.NewWaitID()
		}
		local := report.LocalWait{
			LocalItem: e.describeWaiterLocked(w),
			LastError: lastError,
			Scope:     &w.req.scope,
			Blocker:   e.blockerForLocked(&w.req),
			Behind:    w.line != nil && w.line.contender.IsBehind(),
			Fail:      func(err error) { e.breakWait(w, err) },
		}
		local.BehindWriter = e.active.contention.isBehindWriter(&w.req) && !e.blockedLocallyLocked(w)
		if parent := e.liveEnclosingLocked(&w.req.scope); parent != nil {
			local.Reenters = parent.seq
		}
		s.AddWait(local)
	}
}

func (e *entry) describeWaiterLocked(w *waiter) report.LocalItem {
	return report.LocalItem{ID: w.reportID, Name: e.name, Key: e.id.key, Kind: w.req.kind.ID, Role: w.req.role, Since: w.req.start, Site: w.req.callSite}
}

// LastError returns why the latest command for the lock got no reply, or nil.
func (l *Lock) LastError() error {
	e := l.lockEntry()
	defer e.unlockAndUnref()
	if e.active == nil {
		return nil
	}
	return e.active.retry.lastErr
}

// blockerForLocked returns the holder ID that blocks a request, as far as it is known.
func (e *entry) blockerForLocked(req *request) string {
	if _, grantable, _ := e.canGrantLocked(&req.scope, req.kind.Mode); !grantable {
		return e.claim.holderID
	}
	if c := &e.active.contention; c.busyCount > 0 {
		return c.lastBusy.holderID
	}
	return ""
}

// breakWait fails a waiter that is the victim of a deadlock, unless it has stopped waiting.
func (e *entry) breakWait(w *waiter, err error) {
	e.lock()
	defer e.unlock()
	if w.state == waiterWaiting {
		e.failWaiterLocked(w, err)
		e.wakeSenderLocked()
	}
}

// ReportHolds implements report.Source.
func (t *table) ReportHolds(s *report.Snapshot) bool {
	entries := t.snapshot()
	for _, e := range entries {
		e.reportHolds(s)
	}
	return len(entries) > 0
}

func (e *entry) reportHolds(s *report.Snapshot) {
	e.lock()
	defer e.unlock()
	for g := range e.grants.all() {
		if g.state != grantPending {
			s.AddHold(g.describe())
		}
	}
}

// ReportTo implements report.Enclosing.
func (g *grant) ReportTo(r *report.Reporter) (report.LocalHold, bool) {
	return g.describe(), g.entry.svc.Reports == r && !g.ended.Load()
}

// describe needs no mutex, because it reads only fields that don't change once a caller has the grant.
func (g *grant) describe() report.LocalHold {
	e := g.entry
	return report.LocalHold{
		ID: g.seq, Name: e.name, Key: e.id.key, Kind: g.kind.ID, Role: g.role, Since: g.since, Site: g.callSite,
		HolderID: g.holderID,
		Owner:    g.scope.Owner,
	}
}
