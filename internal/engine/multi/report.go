package multi

import (
	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/engine/composite"
	"github.com/holdfast-go/holdfast/internal/engine/report"
)

// reportWait lets the call of a multi lock be logged as a slow wait for m, until end is called. That wait counts from the start
// of the call, because the call's waits for single members may all be short. w has further details.
func (r *multiRound) reportWait(m *composite.Member, w report.LocalWait) (end func()) {
	w.LocalItem = report.LocalItem{Name: m.Name(), Key: m.Site.Key, Kind: m.Site.Kind, Since: r.history.start, Site: r.call.Opts.CallSite}
	w.Unpublished = true
	if core := m.Core(); core != nil {
		w.LastError = core.LastError
		return core.Object().Svc.Reports.BeginWait(r.call.Ctx, w)
	}
	if clients := r.lock.Clients(); len(clients) > 0 { // m is a composite or a custom Locker, so any client will do
		return clients[0].Reports.BeginWait(r.call.Ctx, w)
	}
	return func() {}
}

// reportAttempt is reportWait for the first round's attempt for member i. The first member reports its own wait, and a later
// round is reported as a whole.
func (r *multiRound) reportAttempt(i int) (end func()) {
	if !r.call.Waits || r.last == nil || r.history.rounds > 0 {
		return func() {}
	}
	// A member that replies promptly isn't to blame for a long wait for the first one.
	return r.reportWait(&r.members[i], report.LocalWait{NotBefore: r.since.Add(report.Slow)})
}

// reportRetry is reportWait for the rounds after r, which has failed at m with err.
func (r *multiRound) reportRetry(m *composite.Member, err error) (end func()) {
	return r.reportWait(m, report.LocalWait{Blocker: errs.HolderIn(err)})
}
