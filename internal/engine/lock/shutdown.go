package lock

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/engine/drain"
	"github.com/holdfast-go/holdfast/internal/engine/renewal"
)

var (
	_ drain.Registry     = (*table)(nil)
	_ renewal.HoldSource = (*table)(nil)
)

func (g *grant) forDrain() drain.Hold {
	return drain.Hold{ID: g.seq, Name: g.entry.name, Origin: g.origin}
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

// Release implements drain.Registry. Each entry counts as a request in flight until Redis has confirmed that nothing of this
// client is left.
func (t *table) Release(ctx context.Context, isReliedOn func(drain.Hold) bool) []error {
	entries := t.snapshot()
	return task.Each(len(entries), drain.Concurrency, func(i int) error {
		if ctx.Err() != nil {
			return nil
		}
		grants := entries[i].grantsToRelease(isReliedOn)
		results := task.Each(len(grants), len(grants), func(i int) error { return grants[i].releaseForShutdown(ctx) })
		return cmp.Or(results...) // the releases share their commands, and so their errors
	})
}

// grantsToRelease returns the live grants that aren't relied on, the latest first.
func (e *entry) grantsToRelease(isReliedOn func(drain.Hold) bool) (grants []*grant) {
	e.lock()
	defer e.unlock()
	keepsMargin := func(g lapsedGrant) bool { return isReliedOn(g.forDrain()) }
	if (e.sending || e.lapsed != nil) && !slices.ContainsFunc(e.lapsed.grants(), keepsMargin) {
		e.dropMarginsLocked() // live holds get no margin from Shutdown either
		e.wakeSenderLocked()
	}
	for g := range e.grants.backward() {
		if !isReliedOn(g.forDrain()) {
			grants = append(grants, g)
		}
	}
	return grants
}

// releaseForShutdown releases g, unless it has ended.
func (g *grant) releaseForShutdown(ctx context.Context) error {
	e, canceled := g.entry, isCanceled(ctx)
	e.lock()
	now := time.Now()
	e.expireLocked(now)
	if !g.isLive() {
		e.unlock()
		return nil
	}
	g.isDrained = g.isDrained || !g.releasing
	if err := e.releaseAndUnlock(ctx, now, g, canceled); !errors.Is(err, errs.ErrNotHeld) {
		return err
	}
	return nil
}

// HeldRequests implements drain.Registry.
func (t *table) HeldRequests() (n int) {
	for _, e := range t.snapshot() {
		if e.isKept() {
			n++
		}
	}
	return n
}

// isKept reports whether the entry has a grant that no call is releasing.
func (e *entry) isKept() bool {
	e.lock()
	defer e.unlock()
	return slices.ContainsFunc(e.grants.list(), func(g *grant) bool { return !g.releasing })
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
