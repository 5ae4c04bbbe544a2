package lock

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/engine/core"
)

// drainState is what Shutdown has done about a grant.
type drainState uint8

const (
	drainNone     drainState = iota
	drainDeferred            // it releases the grant after the functions that rely on it
	drainReleased            // it releases the grant instead of its holder
)

// Drain implements core.Registry. Each entry counts as a request in flight until Redis has confirmed that nothing of this
// client is left.
func (t *table) Drain(ctx context.Context, d *core.Drainage) error {
	entries := t.snapshot()
	return errors.Join(task.Each(len(entries), core.DrainConcurrency, func(i int) error { return entries[i].drain(ctx, d) })...)
}

// drain releases the holds of one lock concurrently.
func (e *entry) drain(ctx context.Context, d *core.Drainage) (failed error) {
	for grants := e.grantsToDrain(d); len(grants) > 0; grants = e.grantsToDrain(d) {
		if ctx.Err() != nil {
			return errors.Join(failed, fmt.Errorf("%w: %s is left to expire: %w", errs.ErrUncertain, errs.Quote(e.name), script.ReleaseContextError(ctx)))
		}
		results := task.Each(len(grants), len(grants), func(i int) error { return grants[i].releaseForShutdown(ctx) })
		failed = cmp.Or(failed, cmp.Or(results...)) // the releases share their commands, and so their errors
	}
	return failed
}

// grantsToDrain returns the grants to release now, and passes the release of the others to d.
func (e *entry) grantsToDrain(d *core.Drainage) (grants []*grant) {
	e.lock()
	defer e.unlock()
	isReliedOn := func(g lapsedGrant) bool { return len(d.Reliant(g.seq, g.origin)) > 0 }
	if (e.sending || e.lapsed != nil) && !slices.ContainsFunc(e.lapsed.grants(), isReliedOn) {
		e.dropMarginsLocked() // live holds get no margin from Shutdown either
		e.wakeSenderLocked()
	}
	for g := range e.grants.backward() {
		if g.drain == drainDeferred {
			continue
		}
		if ends := d.Reliant(g.seq, g.origin); len(ends) > 0 {
			g.drain = drainDeferred
			d.ReleaseAfter(ends, g.releaseForShutdown)
		} else {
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
	if !g.releasing {
		g.drain = drainReleased
	}
	if err := e.releaseAndUnlock(ctx, now, g, canceled); !errors.Is(err, errs.ErrNotHeld) {
		return err
	}
	return nil
}

// Remainder implements core.Registry.
func (t *table) Remainder() (left core.Remainder) {
	for _, e := range t.snapshot() {
		if e.isKept() {
			left.Locks++
		}
	}
	return left
}

// isKept reports whether the entry has a grant that no call is releasing.
func (e *entry) isKept() bool {
	e.lock()
	defer e.unlock()
	return slices.ContainsFunc(e.grants.list(), func(g *grant) bool { return !g.releasing })
}

// Abandon implements core.Registry. It ends all holds locally and leaves their keys to expire.
func (t *table) Abandon() {
	anyTickets := false
	for _, e := range t.snapshot() {
		if e.abandon() {
			anyTickets = true
		}
	}
	if anyTickets {
		t.svc.WaitIdle(context.Background(), core.LeaveTimeout)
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
