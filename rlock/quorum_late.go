package rlock

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/lease"
	"github.com/holdfast-go/holdfast/internal/owner"
)

// This file has the life of a quorum's hold after the vote: members that join late, and its context.
//
// A late grant joins only while a majority of the present members is held. No member comes back once
// it has ended, so the majority has then been held without a break. Otherwise another caller could
// have held the name in between, and the late grant would hide that.

// terms are what Extend and AtLeast have asked of a hold so far. A late member gets them before it joins.
type terms struct {
	leaseEnd   time.Time
	minimumEnd time.Time
}

// apply gives h the terms.
func (t terms) apply(ctx context.Context, h *Hold) error {
	if d := time.Until(t.leaseEnd); d > 0 {
		if err := h.Extend(ctx, d); err != nil {
			return err
		}
	}
	if d := time.Until(t.minimumEnd); d > 0 {
		return h.impl.ReserveFor(lease.Round(d))
	}
	return nil
}

// join makes a late grant a member of the hold, and reports whether it did.
func (r *round) join(ctx context.Context, req *request, h *Hold) bool {
	s, inside := r.hold, h.Context()
	var applied terms
	for {
		for _, m := range s.snapshot() {
			_ = m.Context().Err() // ends a member whose lease has expired by the wall clock only
		}
		s.mu.Lock()
		wanted, onEnd := s.terms, r.onMemberEnd
		held := r.state == roundWon && !s.ending.Load() && !s.expiresAtLocked().IsZero()
		joins := held && wanted == applied
		if joins {
			s.members, r.late, req.granted = append(s.members, h), append(r.late, h), true
			r.scope.add(inside)
		}
		s.mu.Unlock()
		if joins {
			r.watch(inside, onEnd)
			return true
		}
		if !held || wanted.apply(ctx, h) != nil { // the hold is valid without this member
			return false
		}
		applied = wanted
	}
}

// watch has the end of a late member noticed.
func (r *round) watch(member context.Context, onEnd func()) {
	switch s := r.hold; {
	case onEnd != nil:
		context.AfterFunc(member, onEnd)
	case s.fixed || owner.From(s.parentCtx) != nil:
		// Such a hold may end without its Unlock, and its context then releases the late members.
		// Other holds get no context here, since that would keep a dropped one from being logged.
		s.Context()
	}
}

// releaseUnused releases a grant that no hold has. It waits only briefly: the release continues in the background.
func releaseUnused(ctx context.Context, h *Hold) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), undoGrace)
	defer cancel()
	return joinExcept([]error{h.Unlock(ctx)}, errs.ErrNotHeld, errs.ErrClosed, errs.ErrUncertain)
}

// releaseLate releases the late members of a hold that has lost its majority, once the safety margin
// has passed. Their leases began later than the hold's, and would outlast it.
func (r *round) releaseLate() {
	s := r.hold
	s.mu.Lock()
	var late []*Hold
	if !s.ending.Load() && s.expiresAtLocked().IsZero() {
		late, r.late = r.late, nil
	}
	s.mu.Unlock()
	for _, h := range late {
		time.AfterFunc(max(s.marginLeft(), lease.Margin(r.lease)), func() {
			_ = releaseUnused(s.parentCtx, h) // no caller is left to tell; the member's observer is told
		})
	}
}

// lateScope stands for the late members in the place of a hold's context. So re-entry finds them also
// from a copy of that place, as WithInnerOwner makes, that is older than they are.
type lateScope struct{ place atomic.Pointer[owner.Scope] }

// Scope implements owner.Hold. It is called under the mutex of a member, so it takes none.
func (s *lateScope) Scope() *owner.Scope { return cmp.Or(s.place.Load(), &owner.Scope{}) }

// add needs the hold's mutex.
func (s *lateScope) add(member context.Context) {
	s.place.Store(&owner.Scope{Holds: slices.Concat(s.Scope().Holds, owner.ScopeOf(member).Holds)})
}

// pendingKey is the context key of the requests that were pending when the enclosing holds were won.
type pendingKey struct{}

func pendingIn(ctx context.Context) []*request {
	pending, _ := ctx.Value(pendingKey{}).([]*request)
	return pending
}

// awaitEnclosing blocks while an enclosing hold is still acquiring m, or until ctx ends. A re-entry
// that overtook that request would compete with it, and one of the two would lack the member.
func awaitEnclosing(ctx context.Context, m member) {
	for _, req := range pendingIn(ctx) {
		if req.isSame(m) {
			select {
			case <-req.done:
			case <-ctx.Done():
			}
		}
	}
}

// quorumValues gives the context of a quorum's hold its values. Unlike that of other holds, its
// place grows when a member joins.
type quorumValues struct {
	context.Context //nolint:containedctx // it is a context
	round           *round
	place           *owner.Scope // inside the members that the hold had when the context was made
}

// Value implements context.Context.
func (c *quorumValues) Value(key any) any {
	switch r := c.round; {
	case key == (lease.HolderKey{}):
		return r.hold
	case key == (owner.ContextKey{}) && len(r.pending) == 0:
		return c.place
	case key == (owner.ContextKey{}):
		return &owner.Scope{Holds: slices.Concat(c.place.Holds, r.scope.Scope().Holds, []owner.Hold{&r.scope})}
	case key == (pendingKey{}):
		return slices.Concat(pendingIn(c.Context), r.pending)
	}
	return c.Context.Value(key)
}

// newContext makes the context of a quorum's hold: it ends when no majority is left. It is
// inside the holds of all members.
func (r *round) newContext() context.Context {
	s := r.hold
	var members []context.Context
	for _, h := range s.snapshot() {
		members = append(members, h.Context())
	}
	parent := &quorumValues{Context: s.parentCtx, round: r, place: owner.ScopeOf(owner.Join(s.parentCtx, members...))}
	ctx := lease.NewContext(parent, fmt.Sprintf("Hold(%q)", s.Name()), nil, s, r.cause)
	onEnd := func() {
		_ = ctx.Err() // which calls cause
		r.releaseLate()
	}
	s.mu.Lock()
	r.onMemberEnd = onEnd
	s.mu.Unlock()
	for _, h := range s.snapshot() {
		context.AfterFunc(h.Context(), onEnd)
	}
	return ctx
}

// cause returns why no majority is held, or nil.
func (r *round) cause() error {
	s := r.hold
	if !s.ExpiresAt().IsZero() {
		return nil
	}
	members := s.snapshot()
	var lost []error
	var other error
	for _, h := range members {
		if why := context.Cause(h.Context()); errors.Is(why, errs.ErrLost) {
			lost = append(lost, why)
		} else {
			other = cmp.Or(other, why)
		}
	}
	if len(lost) == 0 || s.ending.Load() && len(members)-len(lost) >= s.of.need { // else a loss has ended it
		return other
	}
	return fmt.Errorf("%w (no majority of %s is left)", lost[0], errs.Quote(s.Name()))
}
