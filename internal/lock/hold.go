package lock

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/hold"
	"github.com/holdfast-go/holdfast/internal/lease"
	"github.com/holdfast-go/holdfast/internal/owner"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/watchdog"
)

// Hold is the inside of a Hold. Once it is watched the name doesn't lead to it, nor to its context, so that
// the collector can tell when nobody could release it any more.
type Hold struct {
	*record
	parent context.Context //nolint:containedctx // the hold's context derives from it
	once   sync.Once       // makes ctx: many holds do without
	ctx    *lease.Context
}

var _ hold.Impl = (*Hold)(nil)

// newHeld makes what the caller gets. If that lasts until it is renewed, as few do, it is watched: it may be forgotten.
// An explicit owner forgets nothing, since it unlocks with its context.
func (n *name) newHeld(ctx context.Context, w *waiter) *Hold {
	h := &Hold{record: w.record, parent: ctx}
	n.mu.Lock()
	defer n.mu.Unlock()
	if o := w.place.Owner; h.alive() && w.renewed && (o == nil || o.IsInternal()) {
		h.young = h
	}
	return h
}

// ArmLeakCheck is called by Services.Renew, and by Extend. From now on a hold is logged when the last reference to it is gone: it stays held, renewed
// until the client is closed. The cleanup keeps no record: that may lead to a context, and back to the hold, which would then never go.
func (n *name) ArmLeakCheck() {
	if !n.mu.TryLock() { // no renewal waits for this: the next one will do
		return
	}
	defer n.mu.Unlock()
	for _, r := range n.in {
		if log, title, field := n.Log, n.title, r.field; r.young != nil {
			r.watch = runtime.AddCleanup(r.young, func(where hold.CallSite) {
				log.Error("holdfast: a hold was dropped without Unlock: it stays held until the client is closed", "name", title, "owner", field, "taken", where)
			}, r.where)
			r.young = nil
		}
	}
}

// Name implements hold.Impl.
func (h *Hold) Name() string { return h.name.title }

// Owner implements hold.Impl.
func (h *Hold) Owner() string { return h.field }

// Token implements hold.Impl.
func (h *Hold) Token() int64 { return h.token }

// ExpiresAt implements hold.Impl.
func (h *Hold) ExpiresAt() time.Time {
	h.name.mu.Lock()
	defer h.name.mu.Unlock()
	if !h.alive() {
		return time.Time{}
	}
	return h.lease.Deadline()
}

// Unlock implements hold.Impl.
func (h *Hold) Unlock(ctx context.Context) error {
	defer runtime.KeepAlive(h) // this call may have the last reference
	return h.name.release(ctx, h.record)
}

// notHeld is the error of a hold that is over.
func (r *record) notHeld() error {
	if isRanOut(r.over) && r.lease.Renew == nil {
		return &errs.NotHeldError{Name: r.name.title, Reason: errs.Lost, Lease: r.lease.Duration(), Ago: max(time.Since(r.lease.Deadline()), 0)}
	}
	return errs.HoldEnded(r.name.title, r.over)
}

// takeOut ends a hold because its holder releases it: from now on it is over here,
// whatever Redis will say. The next in line may be in then.
func (n *name) takeOut(r *record) {
	n.drop(r, errs.ErrReleased)
	if !n.handOn(r) {
		n.stopUnused(r.lease)
	}
	n.remember(r, errs.GivenBack)
	n.endContext(r, errs.ErrReleased)
}

// endContext ends the context of a hold, if it has one, as soon as mu is let go.
func (n *name) endContext(r *record, why error) {
	if end := r.end; end != nil {
		n.ends = append(n.ends, func() { end(why) })
	}
}

// drop takes a hold out. It returns false if it was out already.
func (n *name) drop(r *record, why error) bool {
	if !r.alive() {
		return false
	}
	r.over, r.young = why, nil
	r.out.Store(true)
	r.watch.Stop()
	n.stays = max(n.stays, r.stays)
	if i := slices.Index(n.in, r); i >= 0 {
		n.in = slices.Delete(n.in, i, i+1)
	}
	if len(n.in) > 0 {
		n.in[0].uncounted = false // the name can't be held by nobody
	}
	return true
}

// stopUnused ends a lease that no hold is on any more.
func (n *name) stopUnused(l *watchdog.Lease) {
	if l == nil || slices.ContainsFunc(n.in, func(o *record) bool { return o.lease == l }) {
		return
	}
	if n.kept == l {
		n.kept = nil
	}
	n.lasts = later(n.lasts, l.Deadline().Add(lease.Margin(l.Duration())))
	l.Close()
	n.Watchdog.Stop(l)
}

// release ends a hold and waits until Redis has confirmed that the name was this
// client's until then.
func (n *name) release(ctx context.Context, r *record) error {
	over := isOver(ctx)
	n.lock()
	return n.releaseChosen(ctx, r, over)
}

// isOver reports whether a context has ended. It is never asked under mu: the context of a
// hold may end that hold then, and one of the user's may ask us something.
func isOver(ctx context.Context) bool { return ctx != nil && ctx.Err() != nil }

// releaseChosen is release for a caller that chose the hold under n.mu and still has it, so
// that two calls at once don't choose the same one. over: ctx had ended before. It unlocks n.mu.
func (n *name) releaseChosen(ctx context.Context, r *record, over bool) error {
	ctx = cmp.Or(ctx, context.Background()) // releasing should not fail over nil
	if r.leaving {                          // another call is about to release it
		n.unlock()
		return n.errNotHeld(errs.GivenBack)
	}
	if r.alive() && r.end != nil && len(n.line) > 0 { // its context ends before the next one is let in
		r.leaving = true
		n.endContext(r, errs.ErrReleased)
		n.unlock()
		n.mu.Lock()
	}
	if !r.alive() {
		defer n.unlock()
		return r.notHeld()
	}
	n.takeOut(r)
	if r.uncounted && n.ours { // Redis never heard of it
		if len(n.line) > 0 { // the next one may come from inside, too
			n.changed()
		}
		n.unlock()
		r.story.Released(ctx, nil)
		return nil
	}
	w := n.addChange(&change{record: r, ends: r.lease.Deadline()})
	n.speak()
	err := n.confirm(ctx, w, "unlock", over)
	if errors.Is(err, errs.ErrLost) {
		n.Log.Error("holdfast: hold lost", "name", n.title, "owner", r.field, "why", "it was gone at its release")
		r.story.LostAtRelease(ctx, errs.ErrLost)
	} else {
		r.story.Released(ctx, err)
	}
	return err
}

// Extend implements hold.Impl.
func (h *Hold) Extend(ctx context.Context, d time.Duration) error {
	n, over := h.name, isOver(ctx)
	n.ArmLeakCheck() // the watchdog's turn may never come
	n.lock()
	if !h.alive() {
		defer n.unlock()
		return h.notHeld()
	}
	if over {
		n.unlock()
		return fmt.Errorf("holdfast: extend %s: %w", errs.Quote(n.title), script.ContextError(ctx))
	}
	w := n.addChange(&change{record: h.record, lease: lease.Round(d), ends: h.lease.Deadline()})
	n.speak()
	return n.confirm(ctx, w, "extend", false)
}

// ReserveFor implements hold.Impl. Should this process die, the key has to last for as long.
func (h *Hold) ReserveFor(d time.Duration) error {
	n, now := h.name, time.Now()
	n.lock()
	defer n.unlock()
	if !h.alive() {
		return h.notHeld()
	}
	h.stays = max(h.stays, n.serverTime(now)+d.Milliseconds())
	if asked, lasts := h.lease.Present(); asked.Add(lasts + deadlineSlack/2).Before(now.Add(d)) {
		n.addChange(&change{record: h.record, ends: h.lease.Deadline()})
		n.changed()
	}
	return nil
}

// look returns why the hold is over, or nil. Another goroutine may have ended it, and not have come to the context
// yet: somebody else may be in already. Not under mu.
func (h *Hold) look() error {
	if !h.out.Load() && !h.lease.Ended(time.Now()) {
		return nil
	}
	h.name.lock()
	defer h.name.unlock()
	return h.over
}

// Context implements hold.Impl.
func (h *Hold) Context() context.Context {
	h.once.Do(func() {
		h.ctx = lease.NewContext(h.parent, fmt.Sprintf("Hold(%q)", h.name.title), &owner.Scope{Holds: []owner.Hold{h.record}}, h, h.look)
		h.name.mu.Lock()
		defer h.name.unlock()
		if h.end = h.ctx.End; !h.alive() || h.closing {
			h.name.endContext(h.record, cmp.Or(h.over, errs.ErrClosed))
		}
	})
	return h.ctx
}

// Unlock releases the hold that ctx is about.
func (l *Lock) Unlock(ctx context.Context) error {
	place, err := l.placeOf(ctx)
	if err := cmp.Or(err, l.ValidateOpen(ctx, "unlock")); err != nil {
		return err
	}
	n, over := l.use(), isOver(ctx)
	defer n.endUse()
	n.lock()
	r := n.toUnlock(place, l.kind.Mode)
	if r == nil {
		defer n.unlock()
		return n.errNoHold(place)
	}
	return n.releaseChosen(ctx, r, over)
}

// errNoHold says why a caller holds nothing. It needs mu.
func (n *name) errNoHold(p *owner.Scope) error {
	switch r := n.nearest(p); {
	case p.Owner != nil:
		return n.errNotHeld(n.endings.get(endingKey{n.nameKey, p.Owner.ID()}))
	case r == nil || r.alive():
		return n.errNotHeld(errs.NeverHeld)
	case errors.Is(r.over, errs.ErrReleased):
		return n.errNotHeld(errs.GivenBack)
	}
	return n.errNotHeld(errs.Lost)
}

// placeOf is where a context comes from; it has to come from somewhere.
func (l *Lock) placeOf(ctx context.Context) (*owner.Scope, error) {
	if err := l.Validate(ctx, "look at"); err != nil {
		return nil, err
	}
	p := owner.ScopeOf(ctx)
	if p.Owner == nil && len(p.Holds) == 0 {
		return nil, owner.ErrNone
	}
	return p, p.Owner.Check()
}

// toUnlock is the hold that an Unlock with a context from p means: the latest that was
// taken with this context or further in, else the nearest that the context comes from.
func (n *name) toUnlock(p *owner.Scope, mode Mode) *record {
	for _, r := range slices.Backward(n.in) {
		if r.releasable(mode) && r.place.Within(p) {
			return r
		}
	}
	for r := n.innermost(p); r != nil; r = r.outer {
		if r.alive() && r.releasable(mode) {
			return r
		}
	}
	return nil
}

// releasable reports whether an Unlock may mean this hold: somebody has it, and keeps it so far.
func (r *record) releasable(mode Mode) bool { return r.kind.Mode == mode && !r.pending && !r.leaving }
