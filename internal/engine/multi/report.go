package rlock

import (
	"cmp"
	"errors"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/engine/hold"
	"github.com/holdfast-go/holdfast/internal/engine/report"
)

// reportWait lets the call of a multi lock be logged as a slow wait for m, until end is called. That wait counts from the start
// of the call, because the call's waits for single members may all be short. w has further details.
func (r *multiRound) reportWait(m *member, w report.LocalWait) (end func()) {
	w.LocalItem = report.LocalItem{Name: m.lock.Name(), Key: m.site.Key, Kind: m.site.Kind, Since: r.history.start, Site: r.call.opts.CallSite}
	w.Unpublished = true
	if core := m.core(); core != nil {
		w.LastError = core.LastError
		return core.Object().Svc.Reports.BeginWait(r.call.ctx, w)
	}
	for _, other := range r.members { // m is a composite or a custom Locker, so any client will do
		if builtin, ok := other.lock.(builtinLock); ok {
			if clients := builtin.clients(); len(clients) > 0 {
				return clients[0].Reports.BeginWait(r.call.ctx, w)
			}
		}
	}
	return func() {}
}

// reportAttempt is reportWait for the first round's attempt for member i. The first member reports its own wait, and a later
// round is reported as a whole.
func (r *multiRound) reportAttempt(i int) (end func()) {
	if !r.call.waits || r.last == nil || r.history.rounds > 0 {
		return func() {}
	}
	// A member that replies promptly isn't to blame for a long wait for the first one.
	return r.reportWait(&r.members[i], report.LocalWait{NotBefore: r.since.Add(report.Slow)})
}

// reportRetry is reportWait for the rounds after r, which has failed at m with err.
func (r *multiRound) reportRetry(m *member, err error) (end func()) {
	return r.reportWait(m, report.LocalWait{Blocker: errs.HolderIn(err)})
}
