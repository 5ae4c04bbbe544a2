package composite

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
	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/engine/core"
	"github.com/holdfast-go/holdfast/internal/engine/hold"
	"github.com/holdfast-go/holdfast/internal/engine/lease"
	"github.com/holdfast-go/holdfast/internal/engine/owner"
)

// Hold is a hold of a multi lock or a quorum. It consists of the members' holds.
type Hold struct {
	Lock          *Lock
	ParentCtx     context.Context           // the context with which it was acquired
	NewContext    func() context.Context    // creates the hold's context, which many holds never need
	FixedLease    bool                      // its lease isn't renewed
	MemberTimeout time.Duration             // how long one member may take to reply; 0 means no limit
	Cancels       []context.CancelCauseFunc // called when the hold ends
	Round         Round                     // the round that won it; nil for a multi lock

	ctxOnce sync.Once
	ctx     context.Context      // the hold's context
	place   holdPlace            // in Lock.holds
	outer   atomic.Pointer[Hold] // the hold that has it among its reentries, if any

	IsWatched        atomic.Bool // it has a fixed lease, and its context was requested
	Ending           atomic.Bool // a caller has begun to release or detach it
	isUnlocked       atomic.Bool // its holder has called Unlock
	releaseScheduled atomic.Bool // ReleaseExpired has scheduled its release

	Mu        sync.Mutex  // locked before the mutex of a member; it also guards the state of Round
	Members   []hold.Impl // not empty; for a quorum it can grow until Ending is set
	Terms     Terms
	reentries []*Hold // see reentry.go; it is replaced, never modified
	endErr    error   // the result of the release or the detach
}

// Round is the round that has won a quorum's hold. Its pending requests may still add members.
type Round interface {
	// IsRunning reports whether a request is pending.
	IsRunning() bool
	// Close stops admitting grants, and cancels the requests that have none.
	Close()
	// OnMajorityReleased reports that the release that began at start has returned for a majority of the members.
	OnMajorityReleased(start time.Time)
	// Wait blocks until all requests are done or ctx is done.
	Wait(ctx context.Context)
}

// Snapshot returns the current members. The caller must not modify the slice.
func (g *Hold) Snapshot() []hold.Impl {
	g.Mu.Lock()
	defer g.Mu.Unlock()
	return g.Members
}

// raise moves end, a field of g.Terms, to at least d from now. It returns the members that the caller
// must update. Members that join later apply the new terms themselves.
func (g *Hold) raise(end *time.Time, d time.Duration) []hold.Impl {
	g.Mu.Lock()
	defer g.Mu.Unlock()
	*end = task.Later(*end, time.Now().Add(min(d, lease.Max)))
	return g.Members
}

// Name implements hold.Impl.
func (g *Hold) Name() string { return g.Lock.Name }

// Context implements hold.Impl.
func (g *Hold) Context() context.Context {
	if g.FixedLease && !g.IsWatched.Swap(true) {
		for _, h := range g.Snapshot() {
			h.Context() // starts its checks
		}
	}
	return g.InnerContext()
}

// InnerContext implements hold.Impl.
func (g *Hold) InnerContext() context.Context {
	g.ctxOnce.Do(func() {
		g.ctx = g.NewContext()
		g.Lock.holds.setInnerScope(g, owner.ScopeOf(g.ctx))
	})
	return g.ctx
}

// Owner implements hold.Impl.
func (g *Hold) Owner() string { return g.Snapshot()[0].Owner() }

// HoldIDs implements hold.Impl.
func (g *Hold) HoldIDs() (ids []uint64) {
	for _, h := range g.Snapshot() {
		ids = append(ids, h.HoldIDs()...)
	}
	return ids
}

// Token implements hold.Impl.
func (*Hold) Token() int64 { return 0 }

// ExpiresAt implements hold.Impl. The hold expires when fewer than the needed members are left.
func (g *Hold) ExpiresAt() time.Time {
	g.Mu.Lock()
	defer g.Mu.Unlock()
	return g.ExpiresAtLocked()
}

// ExpiresAtLocked is ExpiresAt for a caller that has locked g.Mu.
func (g *Hold) ExpiresAtLocked() time.Time {
	ends := make([]time.Time, len(g.Members))
	for i, h := range g.Members {
		ends[i] = h.ExpiresAt()
	}
	slices.SortFunc(ends, func(a, b time.Time) int { return b.Compare(a) })
	if end := ends[g.Lock.Need-1]; end.After(time.Now()) {
		return end
	}
	return time.Time{}
}

// nextMemberExpiry returns when the first of the remaining members expires, or the zero time if none is left.
func (g *Hold) nextMemberExpiry() (first time.Time) {
	now := time.Now()
	for _, h := range g.Snapshot() {
		if end := h.ExpiresAt(); end.After(now) && (first.IsZero() || end.Before(first)) {
			first = end
		}
	}
	return first
}

// FirstExpiry implements lease.SharedHolder. It is unknown while a member with an earlier expiry may still join.
func (g *Hold) FirstExpiry() time.Time {
	if g.Round != nil && g.Round.IsRunning() {
		return time.Time{}
	}
	return g.nextMemberExpiry()
}

// IsAlive reports whether h is still held.
func IsAlive(h hold.Impl) bool { return h.ExpiresAt().After(time.Now()) }

// allMembersEnded reports whether none of its members is held.
func (g *Hold) allMembersEnded() bool { return !slices.ContainsFunc(g.Snapshot(), IsAlive) }

// leaseExpired reports whether g has a fixed lease that has expired. Its context can't tell, because it may have been canceled earlier.
func (g *Hold) leaseExpired() bool {
	ended, ok := errors.AsType[*errs.NotHeldError](g.EndedError())
	return ok && ended.Lease > 0
}

// RemainingMargin returns the longest remaining safety margin among the members whose fixed lease has expired.
func (g *Hold) RemainingMargin() (remaining time.Duration) {
	for _, h := range g.Snapshot() {
		if IsAlive(h) {
			continue
		}
		if ended, ok := errors.AsType[*errs.NotHeldError](h.EndedError()); ok && ended.Lease > 0 {
			remaining = max(remaining, lease.Margin(ended.Lease)-ended.Ago)
		}
	}
	return remaining
}

// discard releases the remaining members of a hold that has ended, unless another caller is doing so.
func (g *Hold) discard(ctx context.Context) {
	if g.claimEnd() == nil {
		_ = g.endMembers(ctx, discardMember) // it reports the loss, which the hold's Unlock reports again
	}
}

// discardMember releases a member unless it has ended. Unlocking an expired member would end its safety
// margin, which only its holder may do.
func discardMember(h hold.Impl, ctx context.Context) error {
	err := h.EndedError()
	if err == nil {
		return h.Unlock(ctx)
	}
	if nested, ok := h.(*Hold); ok {
		nested.discard(ctx)
	}
	return err
}

// EndedError implements hold.Impl. It returns why too few members are held, or nil.
func (g *Hold) EndedError() error {
	if !g.ExpiresAt().IsZero() {
		return nil
	}
	var results []error
	for _, h := range g.Snapshot() {
		if !IsAlive(h) {
			results = append(results, h.EndedError())
		}
	}
	return LossFirst(results)
}

// claimEnd returns nil to the first caller, which must then end the hold. Later callers get an error.
func (g *Hold) claimEnd() error {
	if !g.Ending.Swap(true) {
		return nil
	}
	g.Mu.Lock()
	defer g.Mu.Unlock()
	return errs.HoldEnded(g.Name(), g.endErr)
}

// Finish records the result of ending the hold, and removes the hold from its composite.
func (g *Hold) Finish(err error) {
	g.Mu.Lock()
	g.endErr = err
	g.Mu.Unlock()
	g.Lock.holds.remove(g)
	for _, cancel := range g.Cancels {
		cancel(nil)
	}
}

// Unlock implements hold.Impl.
func (g *Hold) Unlock(ctx context.Context) error {
	g.isUnlocked.Store(true)
	if err := g.claimEnd(); err != nil {
		g.unlockLostMembers(ctx)
		return err
	}
	g.Lock.ReleaseExpired(ctx)
	return g.release(ctx)
}

// unlockLostMembers unlocks the members that discard has left to the holder. Otherwise a later Unlock(ctx) would report their loss.
func (g *Hold) unlockLostMembers(ctx context.Context) {
	for _, h := range g.Snapshot() {
		if errors.Is(h.EndedError(), errs.ErrLost) {
			_ = h.Unlock(ctx) // it returns that loss, which the caller reports
		}
	}
}

// release releases all members. The caller must have won claimEnd.
func (g *Hold) release(ctx context.Context) error {
	g.isUnlocked.Store(true)
	return g.endMembers(ctx, hold.Impl.Unlock)
}

// endMembers calls end for all members concurrently, and finishes the hold.
func (g *Hold) endMembers(ctx context.Context, end func(hold.Impl, context.Context) error) error {
	g.passReentries()
	if g.Round != nil {
		g.Round.Close()
	}
	members := g.Snapshot()
	start := time.Now()
	var ended atomic.Int32
	results := forEachDetached(ctx, g.MemberTimeout, len(members), func(ctx context.Context, i int) error {
		err := end(members[i], ctx)
		if r := g.Round; r != nil {
			if int(ended.Add(1)) == g.Lock.Need {
				r.OnMajorityReleased(start)
			}
			r.Wait(ctx) // for the requests that were just canceled
		}
		return err
	})
	err := quorumError(g.Lock.Need, results)
	g.Finish(err)
	return err
}

// Extend implements hold.Impl.
func (g *Hold) Extend(ctx context.Context, d time.Duration) error {
	if err := g.EndedError(); err != nil {
		return err
	}
	ctx, cancel := withMemberTimeout(ctx, g.MemberTimeout)
	defer cancel()
	members := g.Snapshot()
	if ctx.Err() == nil { // otherwise nothing is sent, and the terms must not change
		members = g.raise(&g.Terms.LeaseEnd, d)
	}
	return quorumError(g.Lock.Need, ForEach(len(members), func(i int) error { return Extend(ctx, members[i], d) }))
}

// ReserveFor implements hold.Impl.
func (g *Hold) ReserveFor(d time.Duration) error {
	members := g.raise(&g.Terms.ReservedUntil, d)
	return quorumError(g.Lock.Need, ForEach(len(members), func(i int) error { return members[i].ReserveFor(d) }))
}

// SetLimit implements hold.Impl.
func (g *Hold) SetLimit(limit hold.Limit) {
	if !limit.IsSet() {
		return
	}
	g.Mu.Lock()
	if g.Terms.Limit.Cap(limit.End).Equal(limit.End) {
		g.Terms.Limit = limit
	}
	members := g.Members
	g.Mu.Unlock()
	for _, h := range members {
		h.SetLimit(limit)
	}
}

// CheckDetach implements hold.Impl.
func (g *Hold) CheckDetach() error {
	g.Lock.ReleaseExpired(context.Background())
	if err := g.EndedError(); err != nil {
		return err
	}
	client, _, _ := strings.Cut(g.Owner(), ":")
	for _, h := range g.Snapshot() {
		if !strings.HasPrefix(h.Owner(), client+":") {
			return errs.Invalid("hold of %s can't be detached: its members belong to several clients, "+
				"but only one client can resume a handle", errs.Quote(g.Name()))
		}
		if err := h.CheckDetach(); err != nil {
			return err
		}
	}
	return nil
}

// Detach implements hold.Impl. It detaches all members and combines their handles into one.
func (g *Hold) Detach() (string, error) {
	if err := g.CheckDetach(); err != nil {
		if g.EndedError() != nil {
			g.discard(context.Background())
		}
		return "", err
	}
	if err := g.claimEnd(); err != nil {
		return "", err
	}
	members := g.Snapshot()
	handles := make([]string, len(members))
	err := errors.Join(ForEach(len(handles), func(i int) (err error) {
		handles[i], err = members[i].Detach()
		return err
	})...)
	if err == nil {
		g.Finish(nil)
		return hold.Handle{Kind: hold.MultiKind, Name: []byte(g.Name()), Members: handles}.String(), nil
	}
	undone := ForEach(len(handles), func(i int) (err error) {
		h := members[i]
		if handles[i] != "" { // this member was detached; resume it in order to release it
			if h, err = g.Lock.Resume(context.Background(), handles[i]); err != nil {
				return err
			}
		}
		return h.Unlock(context.Background())
	})
	err = errors.Join(err, JoinExcept(undone, errs.ErrNotHeld))
	err = fmt.Errorf("holdfast: detach %s: the hold has ended: %w", errs.Quote(g.Name()), err)
	g.Finish(err)
	return "", err
}

// RestoreHandle implements hold.Impl. It releases any member whose handle can't be restored, because
// nobody else would.
func (g *Hold) RestoreHandle(handle string) error {
	parsed, err := hold.ParseHandle(handle)
	if endErr := g.claimEnd(); endErr != nil {
		return endErr
	}
	if err != nil {
		return err
	}
	err = errors.Join(ForEach(len(g.Members), func(i int) error {
		err := g.Members[i].RestoreHandle(parsed.Members[i])
		if err != nil {
			if undoErr := g.Members[i].Unlock(context.Background()); !errors.Is(undoErr, errs.ErrNotHeld) {
				err = errors.Join(err, undoErr)
			}
		}
		return err
	})...)
	g.Finish(err)
	return err
}

// Terms are the times that Extend, AtLeast and AtMost have set for a hold. A late member gets them before it joins.
type Terms struct {
	LeaseEnd      time.Time
	ReservedUntil time.Time
	Limit         hold.Limit
}

// Extend validates ctx and d, and extends h, which may be any hold.
func Extend(ctx context.Context, h hold.Impl, d time.Duration) error {
	if ctx == nil {
		return core.ErrNilContext("extend", h.Name())
	}
	if d <= 0 {
		return errs.Invalid("extend %s by %v: the duration must be positive", errs.Quote(h.Name()), d)
	}
	return h.Extend(ctx, d)
}
