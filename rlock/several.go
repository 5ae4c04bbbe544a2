package rlock

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-go/holdfast/internal/core"
	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/hold"
	"github.com/holdfast-go/holdfast/internal/lease"
	"github.com/holdfast-go/holdfast/internal/owner"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/internal/task"
	"github.com/holdfast-go/holdfast/watchdog"
)

// groupHold implements a Hold of a MultiLock or QuorumLock. It consists of the members' holds.
type groupHold struct {
	group         *group
	parentCtx     context.Context           //nolint:containedctx // the context with which it was acquired
	holdCtx       func() context.Context    // returns the hold's context
	fixedLease    bool                      // its lease isn't renewed
	memberTimeout time.Duration             // how long one member may take to reply; 0 means no limit
	cancels       []context.CancelCauseFunc // called when the hold ends
	round         *round                    // the round that won it; nil for a multi lock

	ending           atomic.Bool // a caller has begun to release or detach it
	releaseScheduled atomic.Bool // releaseExpired has scheduled its release

	mu      sync.Mutex // locked before the mutex of a member
	members []*Hold    // not empty; for a quorum it can grow until ending is set
	terms   terms
	endErr  error // the result of the release or the detach
}

// snapshot returns the current members. The caller must not modify the slice.
func (g *groupHold) snapshot() []*Hold {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.members
}

// raise moves end, a field of g.terms, to at least d from now. It returns the members that the caller
// must update. Members that join later apply the new terms themselves.
func (g *groupHold) raise(end *time.Time, d time.Duration) []*Hold {
	g.mu.Lock()
	defer g.mu.Unlock()
	if t := time.Now().Add(min(d, lease.Max)); t.After(*end) {
		*end = t
	}
	return g.members
}

// Name implements hold.Impl.
func (g *groupHold) Name() string { return g.group.name }

// Context implements hold.Impl.
func (g *groupHold) Context() context.Context { return g.holdCtx() }

// Owner implements hold.Impl.
func (g *groupHold) Owner() string { return g.snapshot()[0].Owner() }

// Token implements hold.Impl.
func (*groupHold) Token() int64 { return 0 }

// ExpiresAt implements hold.Impl. The hold expires when fewer than the needed members are left.
func (g *groupHold) ExpiresAt() time.Time {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.expiresAtLocked()
}

func (g *groupHold) expiresAtLocked() time.Time {
	ends := make([]time.Time, len(g.members))
	for i, h := range g.members {
		ends[i] = h.ExpiresAt()
	}
	slices.SortFunc(ends, func(a, b time.Time) int { return b.Compare(a) })
	if end := ends[g.group.need-1]; end.After(time.Now()) {
		return end
	}
	return time.Time{}
}

func isAlive(h *Hold) bool { return h.ExpiresAt().After(time.Now()) }

// allMembersEnded reports whether none of its members is held.
func (g *groupHold) allMembersEnded() bool { return !slices.ContainsFunc(g.snapshot(), isAlive) }

// leaseExpired reports whether g has a fixed lease that has expired.
func (g *groupHold) leaseExpired() bool {
	return g.fixedLease && errors.As(context.Cause(g.Context()), new(*watchdog.RanOutError))
}

// remainingMargin returns the longest remaining safety margin among the members whose fixed lease has expired.
func (g *groupHold) remainingMargin() (remaining time.Duration) {
	for _, h := range g.snapshot() {
		if isAlive(h) {
			continue
		}
		if ended, ok := errors.AsType[*errs.NotHeldError](h.impl.EndedError()); ok && ended.Lease > 0 {
			remaining = max(remaining, lease.Margin(ended.Lease)-ended.Ago)
		}
	}
	return remaining
}

// isNestedIn reports whether g re-entered outer, and outer is still held.
func (g *groupHold) isNestedIn(outer *groupHold) bool {
	if outer == g || outer.ending.Load() || outer.ExpiresAt().IsZero() {
		return false
	}
	return owner.From(g.parentCtx).Same(owner.From(outer.parentCtx)) || owner.Within(g.parentCtx, outer.Context())
}

// discard releases the remaining members of a hold that has ended, unless another caller is doing so.
func (g *groupHold) discard(ctx context.Context) {
	if g.claimEnd() == nil {
		_ = g.release(ctx) // it reports the loss, which the hold's Unlock reports again
	}
}

// EndedError implements hold.Impl. It returns why too few members are held, or nil.
func (g *groupHold) EndedError() error {
	if !g.ExpiresAt().IsZero() {
		return nil
	}
	var results []error
	for _, h := range g.snapshot() {
		if !isAlive(h) {
			results = append(results, h.impl.EndedError())
		}
	}
	return lossFirst(results)
}

// claimEnd returns nil to the first caller, which must then end the hold. Later callers get an error.
func (g *groupHold) claimEnd() error {
	if !g.ending.Swap(true) {
		return nil
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	return errs.HoldEnded(g.Name(), g.endErr)
}

// finish records the result of ending the hold, and removes the hold from its group.
func (g *groupHold) finish(err error) {
	g.mu.Lock()
	g.endErr = err
	g.mu.Unlock()
	g.group.mu.Lock()
	g.group.holds = slices.DeleteFunc(g.group.holds, func(o *groupHold) bool { return o == g })
	g.group.mu.Unlock()
	for _, cancel := range g.cancels {
		cancel(nil)
	}
}

// Unlock implements hold.Impl.
func (g *groupHold) Unlock(ctx context.Context) error {
	if err := g.claimEnd(); err != nil {
		return err
	}
	g.group.releaseExpired(ctx)
	return g.release(ctx)
}

// release releases all members. The caller must have won claimEnd.
func (g *groupHold) release(ctx context.Context) error {
	if g.round != nil {
		g.round.close()
	}
	members := g.snapshot()
	results := forEachDetached(ctx, g.memberTimeout, len(members), func(ctx context.Context, i int) error {
		err := members[i].Unlock(ctx)
		if g.round != nil {
			g.round.wait(ctx) // for the requests that were just canceled
		}
		return err
	})
	err := quorumError(g.group.need, results)
	g.finish(err)
	return err
}

// Extend implements hold.Impl.
func (g *groupHold) Extend(ctx context.Context, d time.Duration) error {
	if err := g.EndedError(); err != nil {
		return err
	}
	ctx, cancel := withMemberTimeout(ctx, g.memberTimeout)
	defer cancel()
	members := g.snapshot()
	if ctx.Err() == nil { // otherwise nothing is sent, and the terms must not change
		members = g.raise(&g.terms.leaseEnd, d)
	}
	return quorumError(g.group.need, forEach(len(members), func(i int) error { return members[i].Extend(ctx, d) }))
}

// ReserveFor implements hold.Impl.
func (g *groupHold) ReserveFor(d time.Duration) error {
	members := g.raise(&g.terms.reservedUntil, d)
	return quorumError(g.group.need, forEach(len(members), func(i int) error { return members[i].impl.ReserveFor(d) }))
}

// CheckDetach implements hold.Impl.
func (g *groupHold) CheckDetach() error {
	g.group.releaseExpired(context.Background())
	if err := g.EndedError(); err != nil {
		return err
	}
	client, _, _ := strings.Cut(g.Owner(), ":")
	for _, h := range g.snapshot() {
		if !strings.HasPrefix(h.Owner(), client+":") {
			return errs.Invalid("hold of %s can't be detached: its members belong to several clients, "+
				"but only one client can resume a handle", errs.Quote(g.Name()))
		}
		if err := h.impl.CheckDetach(); err != nil {
			return err
		}
	}
	return nil
}

// Detach implements hold.Impl. It detaches all members and combines their handles into one.
func (g *groupHold) Detach() (string, error) {
	if err := g.CheckDetach(); err != nil {
		if g.EndedError() != nil && g.claimEnd() == nil { // a member is lost, so the others are useless
			_ = g.release(context.Background())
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
			if h, err = g.group.resume(context.Background(), handles[i]); err != nil {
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
func (g *groupHold) RestoreHandle(handle string) error {
	parsed, err := hold.ParseHandle(handle)
	if endErr := g.claimEnd(); endErr != nil {
		return endErr
	}
	if err != nil {
		return err
	}
	err = errors.Join(forEach(len(g.members), func(i int) error {
		err := g.members[i].impl.RestoreHandle(parsed.Members[i])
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

// resumeFunc is the type of Client.Resume.
type resumeFunc = func(ctx context.Context, handle string, opts ...Option) (*Hold, error)

// Internal: ResumeMulti resumes the detached hold of a MultiLock by calling resume for each member. Only
// package holdfast can call it; use Client.Resume.
func ResumeMulti(ctx context.Context, svc *core.Services, handle string, resume resumeFunc, opts ...Option) (*Hold, error) {
	parsed, err := hold.ParseHandle(handle)
	if err != nil {
		return nil, err
	}
	name := string(parsed.Name)
	o, err := hold.ParseOptions(opts)
	if err != nil {
		return nil, err
	}
	if o.MinHold > 0 { // the minimum hold time starts when all members are resumed
		opts = append(slices.Clip(opts), MayStay(o.MinHold))
	}
	unlockHandle, err := svc.LockHandle(ctx, "resume", name, handle)
	if err != nil {
		return nil, err
	}
	g := &groupHold{group: &group{name: name, need: len(parsed.Members), resume: resume}, parentCtx: ctx, fixedLease: o.LeaseSet}
	var last *Hold
	var lost error
	for _, memberHandle := range parsed.Members {
		switch h, err := resume(nestedContext(ctx, last), memberHandle, opts...); {
		case err == nil:
			g.members = append(g.members, h)
			last = h
		case errors.Is(err, errs.ErrNotHeld):
			lost = err // resume the other members only to release them
		default:
			undo := func() {
				defer unlockHandle()
				var err error
				if lost == nil {
					err = g.RestoreHandle(handle)
				} else {
					err = errors.Join(releaseAll(context.Background(), g.members)...)
				}
				if err != nil {
					svc.Log.Warn("holdfast: resume failed and could not be undone; the handle is no longer valid",
						"name", name, "cause", err)
				}
			}
			if !svc.Tasks.Go(undo) {
				undo()
			}
			return nil, errors.Join(err, lost)
		}
	}
	defer unlockHandle()
	if lost != nil {
		releaseErr := errors.Join(releaseAll(ctx, g.members)...)
		return nil, errors.Join(fmt.Errorf("holdfast: resume %s: %w", errs.Quote(name), lost), releaseErr)
	}
	g.holdCtx = last.Context
	return g.group.register(g, o), nil
}

// forEach calls f concurrently for 0 to n-1, waits for all calls, and returns their errors.
func forEach(n int, f func(i int) error) []error { return task.Each(n, n, f) }

// releaseAll releases holds concurrently. A failure of one doesn't affect the others.
func releaseAll(ctx context.Context, holds []*Hold) []error {
	return forEach(len(holds), func(i int) error { return holds[i].Unlock(ctx) })
}

// withMemberTimeout limits ctx to d, unless d is 0.
func withMemberTimeout(ctx context.Context, d time.Duration) (context.Context, context.CancelFunc) {
	if d == 0 {
		return ctx, func() {}
	}
	return context.WithTimeoutCause(ctx, d, script.ErrCommandTimeout)
}

// forEachDetached is forEach for operations that may end a hold from which ctx derives. The end of a hold
// doesn't cancel f, but any other cancellation of ctx does. f is limited to timeout, unless that is 0.
//
// If ctx is already done, f gets it unchanged. A member then waits briefly, and its release continues in
// the background.
func forEachDetached(ctx context.Context, timeout time.Duration, n int, f func(ctx context.Context, i int) error) []error {
	ctx = cmp.Or(ctx, context.Background()) // a nil context must not prevent a release
	detached := ctx
	if ctx.Done() != nil && ctx.Err() == nil {
		var stop context.CancelFunc
		detached, stop = lease.IgnoreHoldEnd(ctx)
		defer stop()
	}
	detached, cancel := withMemberTimeout(detached, timeout)
	defer cancel()
	return forEach(n, func(i int) error { return f(detached, i) })
}

// quorumError combines the members' results for one operation. It returns nil if at least need succeeded.
func quorumError(need int, results []error) error {
	succeeded, notHeld := 0, 0
	for _, err := range results {
		switch {
		case err == nil:
			succeeded++
		case errors.Is(err, errs.ErrLost), errors.Is(err, errs.ErrNotHeld):
			notHeld++
		}
	}
	if succeeded >= need {
		return nil
	}
	if len(results)-notHeld >= need { // enough members may still be held, so don't report a loss
		results = slices.DeleteFunc(results, func(err error) bool { return errors.Is(err, errs.ErrLost) })
	}
	return lossFirst(results)
}

// lossFirst joins errors so that losses come first, and members that were never held come last. The order
// matters because errors.As returns the first NotHeldError, whose reason must describe the whole hold.
func lossFirst(results []error) error {
	rank := func(err error) int {
		notHeld, ok := errors.AsType[*errs.NotHeldError](err)
		switch {
		case errors.Is(err, errs.ErrLost):
			return 0
		case ok && notHeld.Reason == errs.NeverHeld:
			return 2
		}
		return 1
	}
	return errors.Join(slices.SortedStableFunc(slices.Values(results), func(a, b error) int { return rank(a) - rank(b) })...)
}

// joinExcept joins the errors that match none of the harmless ones.
func joinExcept(results []error, harmless ...error) error {
	for _, target := range harmless {
		results = slices.DeleteFunc(results, func(err error) bool { return errors.Is(err, target) })
	}
	return errors.Join(results...)
}
