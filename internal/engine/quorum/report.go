package quorum

import (
	"cmp"
	"errors"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/engine/hold"
	"github.com/holdfast-go/holdfast/internal/engine/report"
)

// reportWait makes a call that waits visible in the reports of each member's client, until end is called.
func (c *quorumCall) reportWait() (end func()) {
	var ends []func()
	for _, m := range c.lock.Members {
		if core := m.Core(); core != nil && c.Waits && !c.Opts.Unreported {
			item := report.LocalItem{Name: core.Name(), Key: m.Site.Key, Kind: m.Site.Kind, Role: hold.QuorumMember, Site: c.Opts.CallSite}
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
