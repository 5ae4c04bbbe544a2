package quorum

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/engine/composite"
	"github.com/holdfast-go/holdfast/internal/engine/hold"
	"github.com/holdfast-go/holdfast/internal/engine/lease"
	"github.com/holdfast-go/holdfast/internal/engine/owner"
)

// This file handles a quorum's hold after the vote: its context, and the members that join late.
//
// A late grant joins only while the current members still form a majority. A member that has ended
// never returns, so the majority has then been held without interruption. Otherwise another caller
// could have held the lock in between, and the late grant would hide that.

// applyTerms gives h the terms.
func applyTerms(ctx context.Context, h hold.Impl, t composite.Terms) error {
	h.SetLimit(t.Limit)
	if d := time.Until(t.LeaseEnd); d > 0 {
		if err := composite.Extend(ctx, h, d); err != nil {
			return err
		}
	}
	if d := time.Until(t.ReservedUntil); d > 0 {
		return h.ReserveFor(lease.Round(d))
	}
	return nil
}

// join makes a late grant a member of the hold, and reports whether it did.
func (r *round) join(ctx context.Context, req *request, h hold.Impl) bool {
	g := r.hold
	memberCtx := h.InnerContext()
	var applied composite.Terms
	for {
		for _, m := range g.Snapshot() {
			_ = m.InnerContext().Err() // ends a member whose lease has expired by the wall clock only
		}
		g.Mu.Lock()
		wanted := g.Terms
		onEnd := r.onMemberEnd
		held := r.state == roundWon && !g.Ending.Load() && !g.ExpiresAtLocked().IsZero()
		joins := held && wanted == applied
		if joins {
			g.Members = append(g.Members, h)
			r.late = append(r.late, h)
			r.majority.Join()
			req.granted = true
			r.lateHolds.Add(owner.ScopeOf(memberCtx).Holds)
		}
		g.Mu.Unlock()
		if joins {
			if g.IsWatched.Load() {
				h.Context() // starts its checks
			}
			r.watch(memberCtx, onEnd)
			return true
		}
		if !held || applyTerms(ctx, h, wanted) != nil { // the hold is valid without this member
			return false
		}
		applied = wanted
	}
}

// watch arranges for the hold to notice when a late member ends.
func (r *round) watch(member context.Context, onEnd func()) {
	switch g := r.hold; {
	case onEnd != nil:
		context.AfterFunc(member, onEnd)
	case g.FixedLease || owner.From(g.ParentCtx) != nil:
		// Such a hold can end without Unlock, and its context must then release the late members.
		// Don't create the context for other holds: that would prevent leak detection.
		g.InnerContext()
	}
}

// releaseUnused releases a grant that belongs to no hold. It waits only briefly; the release continues
// in the background.
func releaseUnused(ctx context.Context, h hold.Impl) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), composite.UndoGrace)
	defer cancel()
	return composite.JoinExcept([]error{h.Unlock(ctx)}, errs.ErrNotHeld, errs.ErrClosed, errs.ErrUncertain)
}

// releaseLate releases the late members of a hold that has lost its majority, once the safety margin
// has passed. Their leases began later than the hold's, and would outlast it.
func (r *round) releaseLate() {
	g := r.hold
	g.Mu.Lock()
	var late []hold.Impl
	if !g.Ending.Load() && g.ExpiresAtLocked().IsZero() {
		late, r.late = r.late, nil
	}
	g.Mu.Unlock()
	for _, h := range late {
		time.AfterFunc(max(g.RemainingMargin(), lease.Margin(r.lease)), func() {
			_ = releaseUnused(g.ParentCtx, h) // no caller is left; the member's observer gets the event
		})
	}
}

// pendingKey is the context key of the requests that were pending when the enclosing holds were won.
type pendingKey struct{}

func pendingIn(ctx context.Context) []*request {
	pending, _ := ctx.Value(pendingKey{}).([]*request)
	return pending
}

// awaitEnclosing blocks while an enclosing hold is still acquiring m, or until ctx is done. A re-entry
// that overtook that request would compete with it, and one of the two would not get the member.
func awaitEnclosing(ctx context.Context, m composite.Member) {
	for _, req := range pendingIn(ctx) {
		if req.member.IsSame(m) {
			select {
			case <-req.done:
			case <-ctx.Done():
			}
		}
	}
}

// newContext creates the context of a quorum's hold. It re-enters all members, and is canceled when no
// majority is left, or when Shutdown has interrupted a member.
func (r *round) newContext() context.Context {
	g := r.hold
	var holds []owner.Hold
	for _, h := range g.Snapshot() {
		holds = append(holds, owner.ScopeOf(h.InnerContext()).Holds...)
	}
	parent := lease.WithHookValues(g.ParentCtx, g.Snapshot()[0].InnerContext()) // such as the member's span
	if len(r.pending) > 0 {
		holds = append(holds, &r.lateHolds)
		pending := slices.DeleteFunc(slices.Concat(pendingIn(parent), r.pending), (*request).isDone)
		parent = context.WithValue(parent, pendingKey{}, pending)
	}
	ctx := lease.NewContext(parent, "Hold", g.Name(), owner.NewScope(holds...), g, r.cause)
	onEnd := func() {
		wasInterrupted := slices.ContainsFunc(g.Snapshot(), isInterrupted) // first, or a member could end between the two checks
		if ctx.Err() == nil && wasInterrupted {                            // Err calls r.cause, and cancels ctx if there is one
			ctx.End(errs.ErrClosed)
		}
		r.releaseLate()
	}
	g.Mu.Lock()
	r.onMemberEnd = onEnd
	g.Mu.Unlock()
	for _, h := range g.Snapshot() {
		if isInterrupted(h) { // at once, so that the work doesn't begin
			ctx.End(errs.ErrClosed)
		}
		context.AfterFunc(h.InnerContext(), onEnd)
	}
	return ctx
}

// isInterrupted reports whether Shutdown has canceled the context of a member that is still held. That context can no longer
// signal the end of the member. After Close, the member has ended, and counts like one that is lost.
func isInterrupted(member hold.Impl) bool {
	return errors.Is(context.Cause(member.InnerContext()), errs.ErrClosed) && composite.IsAlive(member)
}

// cause returns why no majority is held, or nil.
func (r *round) cause() error {
	g := r.hold
	if !g.ExpiresAt().IsZero() {
		return nil
	}
	members := g.Snapshot()
	var lost []error
	var other error
	for _, h := range members {
		if cause := context.Cause(h.InnerContext()); errors.Is(cause, errs.ErrLost) {
			lost = append(lost, cause)
		} else {
			other = cmp.Or(other, cause)
		}
	}
	releasedBeforeLoss := g.Ending.Load() && len(members)-len(lost) >= g.Lock.Need
	if len(lost) == 0 || releasedBeforeLoss {
		return other
	}
	return fmt.Errorf("%w (no majority of %s is left)", lost[0], errs.Quote(g.Name()))
}
