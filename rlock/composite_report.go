package rlock

import (
	"cmp"
	"errors"
	"time"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/hold"
	"github.com/holdfast-go/holdfast/internal/report"
)

// reportRetry lets the call of a multi lock be logged as a slow wait since start, until end is called. The wait of a member
// lasts for only one round, so it may never be slow. The last round has failed at m with err.
func (l *MultiLock) reportRetry(c *compositeCall, start time.Time, m *member, err error) (end func()) {
	w := report.LocalWait{
		LocalItem:   report.LocalItem{Name: m.lock.Name(), Key: m.site.Key, Kind: m.site.Kind, Since: start, Site: c.opts.CallSite},
		Blocker:     errs.HolderIn(err),
		Unpublished: true,
	}
	if core := m.core(); core != nil {
		w.LastError = core.LastError
		return core.Object().Svc.Reports.BeginWait(c.ctx, w)
	}
	if clients := l.clients(); len(clients) > 0 { // m is a composite or a custom Locker
		return clients[0].Reports.BeginWait(c.ctx, w)
	}
	return func() {}
}

// reportWait makes a call that waits visible in the reports of each member's client, until end is called.
func (c *quorumCall) reportWait() (end func()) {
	var ends []func()
	for _, m := range c.lock.members {
		if core := m.core(); core != nil && c.waits && !c.opts.Unreported {
			item := report.LocalItem{Name: core.Name(), Key: m.site.Key, Kind: m.site.Kind, Role: hold.QuorumMember, Site: c.opts.CallSite}
			lastError := func() error { return cmp.Or(core.LastError(), c.lastFailure()) }
			ends = append(ends, core.Object().Svc.Reports.BeginWait(c.parentCtx, report.LocalWait{LocalItem: item, LastError: lastError}))
		}
	}
	return func() {
		for _, end := range ends {
			end()
		}
	}
}

// lastFailure returns the error of the latest vote in the call's queue, if too few servers replied.
func (c *quorumCall) lastFailure() error {
	if c.queue == nil {
		return nil
	}
	if err := c.queue.lastRefusal(); errors.Is(err, errs.ErrUnavailable) {
		return err
	}
	return nil
}
