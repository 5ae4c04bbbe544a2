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
	of            *group
	parentCtx     context.Context           //nolint:containedctx // the context with which it was acquired
	holdCtx       func() context.Context    // returns the hold's context
	fixed         bool                      // its lease isn't renewed
	memberTimeout time.Duration             // how long one member may take to reply; 0 means no limit
	cancels       []context.CancelCauseFunc // called when the hold ends
	round         *round                    // the round that won it; nil for a multi lock

	ending   atomic.Bool // a caller has begun to release or detach it
	sweepDue atomic.Bool // releaseExpired has scheduled its release

	mu      sync.Mutex // locked before the mutex of a member
	members []*Hold    // not empty; for a quorum it can grow until ending is set
	terms   terms
	ended   error // the result of the release or the detach
}

// snapshot returns the current members. The caller must not modify the slice.
func (s *groupHold) snapshot() []*Hold {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.members
}

// raise moves end, a field of s.terms, to at least d from now. It returns the members that the caller
// must update. Members that join later apply the new terms themselves.
func (s *groupHold) raise(end *time.Time, d time.Duration) []*Hold {
	s.mu.Lock()
	defer s.mu.Unlock()
	if t := time.Now().Add(min(d, lease.Max)); t.After(*end) {
		*end = t
	}
	return s.members
}

// Name implements hold.Impl.
func (s *groupHold) Name() string { return s.of.name }

// Context implements hold.Impl.
func (s *groupHold) Context() context.Context { return s.holdCtx() }

// Owner implements hold.Impl.
func (s *groupHold) Owner() string { return s.snapshot()[0].Owner() }

// Token implements hold.Impl.
func (*groupHold) Token() int64 { return 0 }

// ExpiresAt implements hold.Impl. The hold expires when fewer than the needed members are left.
func (s *groupHold) ExpiresAt() time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.expiresAtLocked()
}

func (s *groupHold) expiresAtLocked() time.Time {
	ends := make([]time.Time, len(s.members))
	for i, h := range s.members {
		ends[i] = h.ExpiresAt()
	}
	slices.SortFunc(ends, func(a, b time.Time) int { return b.Compare(a) })
	if end := ends[s.of.need-1]; end.After(time.Now()) {
		return end
	}
	return time.Time{}
}

func isAlive(h *Hold) bool { return h.ExpiresAt().After(time.Now()) }

// isGone reports whether none of its members is held.
func (s *groupHold) isGone() bool { return !slices.ContainsFunc(s.snapshot(), isAlive) }

// leaseExpired reports whether s has a fixed lease that has expired.
func (s *groupHold) ranOut() bool {
	return s.fixed && errors.As(context.Cause(s.Context()), new(*watchdog.RanOutError))
}

// remainingMargin returns the longest remaining safety margin among the members whose fixed lease has expired.
func (s *groupHold) marginLeft() (left time.Duration) {
	for _, h := range s.snapshot() {
		if isAlive(h) {
			continue
		}
		if ended, ok := errors.AsType[*errs.NotHeldError](h.impl.EndedError()); ok && ended.Lease > 0 {
			left = max(left, lease.Margin(ended.Lease)-ended.Ago)
		}
	}
	return left
}

// isNestedIn reports whether s re-entered outer, and outer is still held.
func (s *groupHold) isInside(outer *groupHold) bool {
	if outer == s || outer.ending.Load() || outer.ExpiresAt().IsZero() {
		return false
	}
	return owner.From(s.parentCtx).Same(owner.From(outer.parentCtx)) || owner.Within(s.parentCtx, outer.Context())
}

// discard releases the remaining members of a hold that has ended, unless another caller is doing so.
func (s *groupHold) discard(ctx context.Context) {
	if s.claimEnd() == nil {
		_ = s.release(ctx) // it reports the loss, which the hold's Unlock reports again
	}
}

// EndedError implements hold.Impl. It returns why too few members are held, or nil.
func (s *groupHold) EndedError() error {
	if !s.ExpiresAt().IsZero() {
		return nil
	}
	var each []error
	for _, h := range s.snapshot() {
		if !isAlive(h) {
			each = append(each, h.impl.EndedError())
		}
	}
	return lossFirst(each)
}

// claimEnd returns nil to the first caller, which must then end the hold. Later callers get an error.
func (s *groupHold) claimEnd() error {
	if !s.ending.Swap(true) {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return errs.HoldEnded(s.Name(), s.ended)
}

// finish records the result of ending the hold, and removes the hold from its group.
func (s *groupHold) finish(err error) {
	s.mu.Lock()
	s.ended = err
	s.mu.Unlock()
	s.of.mu.Lock()
	s.of.holds = slices.DeleteFunc(s.of.holds, func(o *groupHold) bool { return o == s })
	s.of.mu.Unlock()
	for _, free := range s.cancels {
		free(nil)
	}
}

// Unlock implements hold.Impl.
func (s *groupHold) Unlock(ctx context.Context) error {
	if err := s.claimEnd(); err != nil {
		return err
	}
	s.of.releaseExpired(ctx)
	return s.release(ctx)
}

// release releases all members. The caller must have won claimEnd.
func (s *groupHold) release(ctx context.Context) error {
	if s.round != nil {
		s.round.close()
	}
	members := s.snapshot()
	each := forEachDetached(ctx, s.memberTimeout, len(members), func(ctx context.Context, i int) error {
		err := members[i].Unlock(ctx)
		if s.round != nil {
			s.round.wait(ctx) // for the requests that were just canceled
		}
		return err
	})
	err := quorumError(s.of.need, each)
	s.finish(err)
	return err
}

// Extend implements hold.Impl.
func (s *groupHold) Extend(ctx context.Context, d time.Duration) error {
	if err := s.EndedError(); err != nil {
		return err
	}
	ctx, cancel := withMemberTimeout(ctx, s.memberTimeout)
	defer cancel()
	members := s.snapshot()
	if ctx.Err() == nil { // otherwise nothing is sent, and the terms must not change
		members = s.raise(&s.terms.leaseEnd, d)
	}
	return quorumError(s.of.need, forEach(len(members), func(i int) error { return members[i].Extend(ctx, d) }))
}

// ReserveFor implements hold.Impl.
func (s *groupHold) ReserveFor(d time.Duration) error {
	members := s.raise(&s.terms.minimumEnd, d)
	return quorumError(s.of.need, forEach(len(members), func(i int) error { return members[i].impl.ReserveFor(d) }))
}

// CheckDetach implements hold.Impl.
func (s *groupHold) CheckDetach() error {
	s.of.releaseExpired(context.Background())
	if err := s.EndedError(); err != nil {
		return err
	}
	client, _, _ := strings.Cut(s.Owner(), ":")
	for _, h := range s.snapshot() {
		if !strings.HasPrefix(h.Owner(), client+":") {
			return errs.Invalid("hold of %s can't be detached: its members belong to several clients, "+
				"but only one client can resume a handle", errs.Quote(s.Name()))
		}
		if err := h.impl.CheckDetach(); err != nil {
			return err
		}
	}
	return nil
}

// Detach implements hold.Impl. It detaches all members and combines their handles into one.
func (s *groupHold) Detach() (string, error) {
	if err := s.CheckDetach(); err != nil {
		if s.EndedError() != nil && s.claimEnd() == nil { // a member is lost, so the others are useless
			_ = s.release(context.Background())
		}
		return "", err
	}
	if err := s.claimEnd(); err != nil {
		return "", err
	}
	members := s.snapshot()
	handles := make([]string, len(members))
	err := errors.Join(forEach(len(handles), func(i int) (err error) {
		handles[i], err = members[i].Detach()
		return err
	})...)
	if err == nil {
		s.finish(nil)
		return hold.Handle{Kind: hold.MultiKind, Name: []byte(s.Name()), Members: handles}.String(), nil
	}
	undone := forEach(len(handles), func(i int) (err error) {
		h := members[i]
		if handles[i] != "" { // this member was detached; resume it in order to release it
			if h, err = s.of.resume(context.Background(), handles[i]); err != nil {
				return err
			}
		}
		return h.Unlock(context.Background())
	})
	err = errors.Join(err, joinExcept(undone, errs.ErrNotHeld))
	err = fmt.Errorf("holdfast: detach %s: the hold has ended: %w", errs.Quote(s.Name()), err)
	s.finish(err)
	return "", err
}

// RestoreHandle implements hold.Impl. It releases any member whose handle can't be restored, because
// nobody else would.
func (s *groupHold) RestoreHandle(handle string) error {
	all, err := hold.ParseHandle(handle)
	if endErr := s.claimEnd(); endErr != nil {
		return endErr
	}
	if err != nil {
		return err
	}
	err = errors.Join(forEach(len(s.members), func(i int) error {
		err := s.members[i].impl.RestoreHandle(all.Members[i])
		if err != nil {
			if undo := s.members[i].Unlock(context.Background()); !errors.Is(undo, errs.ErrNotHeld) {
				err = errors.Join(err, undo)
			}
		}
		return err
	})...)
	s.finish(err)
	return err
}

// resumeFunc is the type of Client.Resume.
type resumeFunc = func(ctx context.Context, handle string, opts ...Option) (*Hold, error)

// Internal: ResumeMulti resumes the detached hold of a MultiLock by calling resume for each member. Only
// package holdfast can call it; use Client.Resume.
func ResumeMulti(ctx context.Context, c *core.Services, handle string, resume resumeFunc, opts ...Option) (*Hold, error) {
	all, err := hold.ParseHandle(handle)
	if err != nil {
		return nil, err
	}
	name := string(all.Name)
	o, err := hold.ParseOptions(opts)
	if err != nil {
		return nil, err
	}
	if o.MinHold > 0 { // the minimum hold time starts when all members are resumed
		opts = append(slices.Clip(opts), MayStay(o.MinHold))
	}
	free, err := c.LockHandle(ctx, "resume", name, handle)
	if err != nil {
		return nil, err
	}
	s := &groupHold{of: &group{name: name, need: len(all.Members), resume: resume}, parentCtx: ctx, fixed: o.LeaseSet}
	var last *Hold
	var lost error
	for _, one := range all.Members {
		switch h, err := resume(inner(ctx, last), one, opts...); {
		case err == nil:
			s.members = append(s.members, h)
			last = h
		case errors.Is(err, errs.ErrNotHeld):
			lost = err // resume the other members only to release them
		default:
			undo := func() {
				defer free()
				var err error
				if lost == nil {
					err = s.RestoreHandle(handle)
				} else {
					err = errors.Join(releaseAll(context.Background(), s.members)...)
				}
				if err != nil {
					c.Log.Warn("holdfast: resume failed and could not be undone; the handle is no longer valid",
						"name", name, "cause", err)
				}
			}
			if !c.Tasks.Go(undo) {
				undo()
			}
			return nil, errors.Join(err, lost)
		}
	}
	defer free()
	if lost != nil {
		releaseErr := errors.Join(releaseAll(ctx, s.members)...)
		return nil, errors.Join(fmt.Errorf("holdfast: resume %s: %w", errs.Quote(name), lost), releaseErr)
	}
	s.holdCtx = last.Context
	return s.of.register(s, o), nil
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
func forEachDetached(ctx context.Context, perMember time.Duration, n int, f func(ctx context.Context, i int) error) []error {
	ctx = cmp.Or(ctx, context.Background()) // a nil context must not prevent a release
	kept := ctx
	if ctx.Done() != nil && ctx.Err() == nil {
		var stop context.CancelFunc
		kept, stop = lease.IgnoreHoldEnd(ctx)
		defer stop()
	}
	kept, cancel := withMemberTimeout(kept, perMember)
	defer cancel()
	return forEach(n, func(i int) error { return f(kept, i) })
}

// quorumError combines the members' results for one operation. It returns nil if at least need succeeded.
func quorumError(need int, each []error) error {
	done, gone := 0, 0
	for _, err := range each {
		switch {
		case err == nil:
			done++
		case errors.Is(err, errs.ErrLost), errors.Is(err, errs.ErrNotHeld):
			gone++
		}
	}
	if done >= need {
		return nil
	}
	if len(each)-gone >= need { // enough members may still be held, so don't report a loss
		each = slices.DeleteFunc(each, func(err error) bool { return errors.Is(err, errs.ErrLost) })
	}
	return lossFirst(each)
}

// lossFirst joins errors so that losses come first, and members that were never held come last. The order
// matters because errors.As returns the first NotHeldError, whose reason must describe the whole hold.
func lossFirst(each []error) error {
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
	return errors.Join(slices.SortedStableFunc(slices.Values(each), func(a, b error) int { return rank(a) - rank(b) })...)
}

// joinExcept joins the errors that match none of the harmless ones.
func joinExcept(each []error, harmless ...error) error {
	for _, target := range harmless {
		each = slices.DeleteFunc(each, func(err error) bool { return errors.Is(err, target) })
	}
	return errors.Join(each...)
}
