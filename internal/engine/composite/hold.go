package rlock

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/engine/hold"
	"github.com/holdfast-go/holdfast/internal/engine/lease"
	"github.com/holdfast-go/holdfast/internal/engine/owner"
	"github.com/holdfast-go/holdfast/watchdog"
)

// compositeHold implements a Hold of a MultiLock or QuorumLock. It consists of the members' holds.
type compositeHold struct {
	composite     *composite
	parentCtx     context.Context           // the context with which it was acquired
	newContext    func() context.Context    // creates the hold's context, which many holds never need
	fixedLease    bool                      // its lease isn't renewed
	memberTimeout time.Duration             // how long one member may take to reply; 0 means no limit
	cancels       []context.CancelCauseFunc // called when the hold ends
	round         *round                    // the round that won it; nil for a multi lock

	ctxOnce sync.Once
	ctx     context.Context               // the hold's context
	place   holdPlace                     // in composite.holds
	outer   atomic.Pointer[compositeHold] // the hold that has it among its reentries, if any

	isWatched        atomic.Bool // it has a fixed lease, and its context was requested
	ending           atomic.Bool // a caller has begun to release or detach it
	isUnlocked       atomic.Bool // its holder has called Unlock
	releaseScheduled atomic.Bool // releaseExpired has scheduled its release

	mu        sync.Mutex // locked before the mutex of a member
	members   []*Hold    // not empty; for a quorum it can grow until ending is set
	terms     terms
	reentries []*compositeHold // see composite_reentry.go; it is replaced, never modified
	endErr    error            // the result of the release or the detach
}

// snapshot returns the current members. The caller must not modify the slice.
func (g *compositeHold) snapshot() []*Hold {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.members
}

// raise moves end, a field of g.terms, to at least d from now. It returns the members that the caller
// must update. Members that join later apply the new terms themselves.
func (g *compositeHold) raise(end *time.Time, d time.Duration) []*Hold {
	g.mu.Lock()
	defer g.mu.Unlock()
	if t := time.Now().Add(min(d, lease.Max)); t.After(*end) {
		*end = t
	}
	return g.members
}

// Name implements hold.Impl.
func (g *compositeHold) Name() string { return g.composite.name }

// Context implements hold.Impl.
func (g *compositeHold) Context() context.Context {
	if g.fixedLease && !g.isWatched.Swap(true) {
		for _, h := range g.snapshot() {
			h.Context() // starts its checks
		}
	}
	return g.InnerContext()
}

// InnerContext implements hold.Impl.
func (g *compositeHold) InnerContext() context.Context {
	g.ctxOnce.Do(func() {
		g.ctx = g.newContext()
		g.composite.holds.setInnerScope(g, owner.ScopeOf(g.ctx))
	})
	return g.ctx
}

// Owner implements hold.Impl.
func (g *compositeHold) Owner() string { return g.snapshot()[0].Owner() }

// HoldIDs implements hold.Impl.
func (g *compositeHold) HoldIDs() (ids []uint64) {
	for _, h := range g.snapshot() {
		ids = append(ids, h.state().HoldIDs()...)
	}
	return ids
}

// Token implements hold.Impl.
func (*compositeHold) Token() int64 { return 0 }

// ExpiresAt implements hold.Impl. The hold expires when fewer than the needed members are left.
func (g *compositeHold) ExpiresAt() time.Time {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.expiresAtLocked()
}

func (g *compositeHold) expiresAtLocked() time.Time {
	ends := make([]time.Time, len(g.members))
	for i, h := range g.members {
		ends[i] = h.ExpiresAt()
	}
	slices.SortFunc(ends, func(a, b time.Time) int { return b.Compare(a) })
	if end := ends[g.composite.need-1]; end.After(time.Now()) {
		return end
	}
	return time.Time{}
}

// nextMemberExpiry returns when the first of the remaining members expires, or the zero time if none is left.
func (g *compositeHold) nextMemberExpiry() (first time.Time) {
	now := time.Now()
	for _, h := range g.snapshot() {
		if end := h.ExpiresAt(); end.After(now) && (first.IsZero() || end.Before(first)) {
			first = end
		}
	}
	return first
}

// FirstExpiry implements lease.SharedHolder. It is unknown while a member with an earlier expiry may still join.
func (g *compositeHold) FirstExpiry() time.Time {
	if g.round != nil && g.round.running.Load() > 0 {
		return time.Time{}
	}
	return g.nextMemberExpiry()
}

func isAlive(h *Hold) bool { return h.ExpiresAt().After(time.Now()) }

// allMembersEnded reports whether none of its members is held.
func (g *compositeHold) allMembersEnded() bool { return !slices.ContainsFunc(g.snapshot(), isAlive) }

// leaseExpired reports whether g has a fixed lease that has expired.
func (g *compositeHold) leaseExpired() bool {
	return g.fixedLease && errors.As(context.Cause(g.InnerContext()), new(*watchdog.RanOutError))
}

// remainingMargin returns the longest remaining safety margin among the members whose fixed lease has expired.
func (g *compositeHold) remainingMargin() (remaining time.Duration) {
	for _, h := range g.snapshot() {
		if isAlive(h) {
			continue
		}
		if ended, ok := errors.AsType[*errs.NotHeldError](h.state().EndedError()); ok && ended.Lease > 0 {
			remaining = max(remaining, lease.Margin(ended.Lease)-ended.Ago)
		}
	}
	return remaining
}

// discard releases the remaining members of a hold that has ended, unless another caller is doing so.
func (g *compositeHold) discard(ctx context.Context) {
	if g.claimEnd() == nil {
		_ = g.endMembers(ctx, discardMember) // it reports the loss, which the hold's Unlock reports again
	}
}

// discardMember releases a member unless it has ended. Unlocking an expired member would end its safety
// margin, which only its holder may do.
func discardMember(h *Hold, ctx context.Context) error {
	err := h.state().EndedError()
	if err == nil {
		return h.Unlock(ctx)
	}
	if nested, ok := h.state().(*compositeHold); ok {
		nested.discard(ctx)
	}
	return err
}

// EndedError implements hold.Impl. It returns why too few members are held, or nil.
func (g *compositeHold) EndedError() error {
	if !g.ExpiresAt().IsZero() {
		return nil
	}
	var results []error
	for _, h := range g.snapshot() {
		if !isAlive(h) {
			results = append(results, h.state().EndedError())
		}
	}
	return lossFirst(results)
}

// claimEnd returns nil to the first caller, which must then end the hold. Later callers get an error.
func (g *compositeHold) claimEnd() error {
	if !g.ending.Swap(true) {
		return nil
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	return errs.HoldEnded(g.Name(), g.endErr)
}

// finish records the result of ending the hold, and removes the hold from its composite.
func (g *compositeHold) finish(err error) {
	g.mu.Lock()
	g.endErr = err
	g.mu.Unlock()
	g.composite.holds.remove(g)
	for _, cancel := range g.cancels {
		cancel(nil)
	}
}

// Unlock implements hold.Impl.
func (g *compositeHold) Unlock(ctx context.Context) error {
	g.isUnlocked.Store(true)
	if err := g.claimEnd(); err != nil {
		g.unlockLostMembers(ctx)
		return err
	}
	g.composite.releaseExpired(ctx)
	return g.release(ctx)
}

// unlockLostMembers unlocks the members that discard has left to the holder. Otherwise a later Unlock(ctx) would report their loss.
func (g *compositeHold) unlockLostMembers(ctx context.Context) {
	for _, h := range g.snapshot() {
		if errors.Is(h.state().EndedError(), errs.ErrLost) {
			_ = h.Unlock(ctx) // it returns that loss, which the caller reports
		}
	}
}

// release releases all members. The caller must have won claimEnd.
func (g *compositeHold) release(ctx context.Context) error {
	g.isUnlocked.Store(true)
	return g.endMembers(ctx, (*Hold).Unlock)
}

// endMembers calls end for all members concurrently, and finishes the hold.
func (g *compositeHold) endMembers(ctx context.Context, end func(*Hold, context.Context) error) error {
	g.passReentries()
	if g.round != nil {
		g.round.close()
	}
	members := g.snapshot()
	start := time.Now()
	var ended atomic.Int32
	results := forEachDetached(ctx, g.memberTimeout, len(members), func(ctx context.Context, i int) error {
		err := end(members[i], ctx)
		if r := g.round; r != nil {
			if r.caller != nil && int(ended.Add(1)) == g.composite.need { // the next caller needn't wait for a slow server
				r.caller.reportRelease(start)
			}
			r.wait(ctx) // for the requests that were just canceled
		}
		return err
	})
	err := quorumError(g.composite.need, results)
	g.finish(err)
	return err
}

// Extend implements hold.Impl.
func (g *compositeHold) Extend(ctx context.Context, d time.Duration) error {
	if err := g.EndedError(); err != nil {
		return err
	}
	ctx, cancel := withMemberTimeout(ctx, g.memberTimeout)
	defer cancel()
	members := g.snapshot()
	if ctx.Err() == nil { // otherwise nothing is sent, and the terms must not change
		members = g.raise(&g.terms.leaseEnd, d)
	}
	return quorumError(g.composite.need, forEach(len(members), func(i int) error { return members[i].extend(ctx, d) }))
}

// ReserveFor implements hold.Impl.
func (g *compositeHold) ReserveFor(d time.Duration) error {
	members := g.raise(&g.terms.reservedUntil, d)
	return quorumError(g.composite.need, forEach(len(members), func(i int) error { return members[i].state().ReserveFor(d) }))
}

// SetLimit implements hold.Impl.
func (g *compositeHold) SetLimit(limit hold.Limit) {
	if !limit.IsSet() {
		return
	}
	g.mu.Lock()
	if g.terms.limit.Cap(limit.End).Equal(limit.End) {
		g.terms.limit = limit
	}
	members := g.members
	g.mu.Unlock()
	for _, h := range members {
		h.state().SetLimit(limit)
	}
}

// CheckDetach implements hold.Impl.
func (g *compositeHold) CheckDetach() error {
	g.composite.releaseExpired(context.Background())
	if err := g.EndedError(); err != nil {
		return err
	}
	client, _, _ := strings.Cut(g.Owner(), ":")
	for _, h := range g.snapshot() {
		if !strings.HasPrefix(h.Owner(), client+":") {
			return errs.Invalid("hold of %s can't be detached: its members belong to several clients, "+
				"but only one client can resume a handle", errs.Quote(g.Name()))
		}
		if err := h.state().CheckDetach(); err != nil {
			return err
		}
	}
	return nil
}

// Detach implements hold.Impl. It detaches all members and combines their handles into one.
func (g *compositeHold) Detach() (string, error) {
	if err := g.CheckDetach(); err != nil {
		if g.EndedError() != nil {
			g.discard(context.Background())
		}
		return "", err
	}
	if err := g.claimEnd(); err != nil {
		return "", err
	}
	members := g.snapshot()
	handles := make([]string, len(members))
	err := errors.Join(forEach(len(handles), func(i int) (err error) {
		handles[i], err = members[i].Detach()
		return err
	})...)
	if err == nil {
		g.finish(nil)
		return hold.Handle{Kind: hold.MultiKind, Name: []byte(g.Name()), Members: handles}.String(), nil
	}
	undone := forEach(len(handles), func(i int) (err error) {
		h := members[i]
		if handles[i] != "" { // this member was detached; resume it in order to release it
			if h, err = g.composite.resume(context.Background(), handles[i]); err != nil {
				return err
			}
		}
		return h.Unlock(context.Background())
	})
	err = errors.Join(err, joinExcept(undone, errs.ErrNotHeld))
	err = fmt.Errorf("holdfast: detach %s: the hold has ended: %w", errs.Quote(g.Name()), err)
	g.finish(err)
	return "", err
}

// RestoreHandle implements hold.Impl. It releases any member whose handle can't be restored, because
// nobody else would.
func (g *compositeHold) RestoreHandle(handle string) error {
	parsed, err := hold.ParseHandle(handle)
	if endErr := g.claimEnd(); endErr != nil {
		return endErr
	}
	if err != nil {
		return err
	}
	err = errors.Join(forEach(len(g.members), func(i int) error {
		err := g.members[i].state().RestoreHandle(parsed.Members[i])
		if err != nil {
			if undoErr := g.members[i].Unlock(context.Background()); !errors.Is(undoErr, errs.ErrNotHeld) {
				err = errors.Join(err, undoErr)
			}
		}
		return err
	})...)
	g.finish(err)
	return err
}

// terms are the times that Extend, AtLeast and AtMost have set for a hold. A late member gets them before it joins.
type terms struct {
	leaseEnd      time.Time
	reservedUntil time.Time
	limit         hold.Limit
}

// extend is Extend for a duration that this package has computed.
func (h *Hold) extend(ctx context.Context, d time.Duration) error {
	if ctx == nil {
		return core.ErrNilContext("extend", h.Name())
	}
	if d <= 0 {
		return errs.Invalid("extend %s by %v: the duration must be positive", errs.Quote(h.Name()), d)
	}
	return h.state().Extend(ctx, d)
}
