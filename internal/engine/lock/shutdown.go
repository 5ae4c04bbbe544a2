package lock

import (
	"context"
	"slices"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/engine/drain"
	"github.com/holdfast-go/holdfast/internal/engine/renewal"
)

var (
	_ drain.Registry     = (*table)(nil)
	_ renewal.HoldSource = (*table)(nil)
)

func (g *grant) forDrain() drain.Hold {
	return drain.Hold{ID: g.seq, Name: g.entry.name, Site: g.callSite, Origin: g.origin, Grant: g}
}

// Interrupt implements drain.Grant.
func (g *grant) Interrupt() {
	e := g.entry
	e.lock()
	defer e.unlock()
	if g.isLive() {
		g.isInterrupted = true
		e.cancelContextLocked(g, errs.ErrClosed)
	}
}

// ListHolds implements drain.Registry.
func (t *table) ListHolds() {
	for _, e := range t.snapshot() {
		e.lock()
		for g := range e.grants.backward() {
			t.svc.Drain.HoldBegan(g.forDrain())
		}
		e.unlock()
	}
}

// HeldRequests implements drain.Registry. Each entry counts as a request until Redis has confirmed that nothing of this client is left.
func (t *table) HeldRequests() (n int) {
	for _, e := range t.snapshot() {
		if e.isKept() {
			n++
		}
	}
	return n
}

// isKept reports whether the entry has a grant that no call is releasing or detaching. A lapsed grant isn't kept, so Shutdown awaits
// its safety margin, and the release that may follow.
func (e *entry) isKept() bool {
	e.lock()
	defer e.unlock()
	return e.transfer == nil && slices.ContainsFunc(e.grants.list(), func(g *grant) bool { return !g.releasing })
}

// Abandon implements drain.Registry.
func (t *table) Abandon(ctx context.Context) {
	anyTickets := false
	for _, e := range t.snapshot() {
		if e.abandon() {
			anyTickets = true
		}
	}
	if anyTickets {
		t.svc.Drain.WaitIdle(ctx, drain.LeaveTimeout)
	}
}

// abandon ends the entry's holds, and reports whether it has tickets in Redis.
func (e *entry) abandon() (hasTickets bool) {
	e.refs.Add(1) // so that unref can remove the entry
	defer e.unref()
	e.lock()
	defer e.unlock()
	hasTickets = e.hasTicketsLocked()
	e.abandoned = e.isHeldLocked()
	if e.abandoned {
		e.dropMarginsLocked()
		e.completeOpsLocked(e.pending, errs.ErrClosed)
		e.revokeGrantsLocked(time.Now(), errs.ErrClosed)
	}
	if e.sending {
		e.wakeSenderLocked()
	}
	return hasTickets
}
