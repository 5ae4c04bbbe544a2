package rlock

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/holdfast-go/holdfast/internal/core"
	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/hold"
	"github.com/holdfast-go/holdfast/internal/lock"
	"github.com/holdfast-go/holdfast/internal/owner"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/internal/task"
)

// group is what a MultiLock and a QuorumLock have in common: several locks, so many of which
// have to be held.
type group struct {
	name          string
	members       []member
	need          int
	memberTimeout time.Duration // one member may take so long to answer; 0: as long as it likes
	resume        resumeFunc    // nil for a quorum
	err           error         // told at the first call

	mu sync.Mutex
	// holds are those that it has handed out, the latest last. An Unlock by the lock must not choose
	// member by member: another acquisition may be in flight, or have other members, and the latest
	// hold of each member would be parts of two.
	holds   []*groupHold
	pruneAt int // so many there may be before those that ran out are looked for
}

// member is one lock of a multi lock or a quorum.
type member struct {
	Locker
	lock.Site // empty for a Locker of the user's own
}

func (l *single) site() lock.Site { return l.lock.Site() }

func (l *single) commandTimeout() time.Duration { return l.lock.Object().Svc.CommandTimeout }

// isSame reports whether two members are one lock.
func (m member) isSame(o member) bool {
	v := reflect.ValueOf(m.Locker)
	if v.Type() != reflect.TypeOf(o.Locker) || m.Site != o.Site {
		return false
	}
	return m.Client != "" || v.Comparable() && m.Locker == o.Locker
}

// setMembers makes members of the Lockers that a user gave, and a name of their names.
func (l *group) setMembers(locks []Locker) {
	var names []string
	for i, given := range locks {
		if errs.IsNil(given) {
			l.err = cmp.Or(l.err, errs.Invalid("member %d of a multi or quorum lock is nil", i+1))
			continue
		}
		m := member{Locker: given}
		if ours, ok := given.(interface{ site() lock.Site }); ok {
			m.Site = ours.site()
		}
		l.members, names = append(l.members, m), append(names, m.Name())
		l.err = cmp.Or(l.err, m.Err)
	}
	l.name = strings.Join(names, ",")
}

// check refuses calls that make no sense.
func (l *group) check(ctx context.Context, what string) error {
	if l.err == nil && ctx == nil {
		return core.ErrNilContext(what, l.name)
	}
	return l.err
}

// groupCall is one call of Lock or TryLock.
type groupCall struct {
	hold.Options
	ctx           context.Context //nolint:containedctx // lives as long as the call
	memberOpts    []Option        // those that members are given
	waits         bool
	deadline      time.Time     // of the wait; zero: that of the context
	memberTimeout time.Duration // as that of together, but for the lease of this call
}

// maxExpiredRounds is how often a lease may be used up before enough members are taken.
const maxExpiredRounds = 3

// newCall checks a call and reads its options. forever: it waits unless they say otherwise.
func (l *group) newCall(ctx context.Context, opts []Option, forever bool) (groupCall, error) {
	o, err := hold.ParseOptions(opts)
	c := groupCall{Options: o, ctx: ctx, waits: o.Waits(forever)}
	if o.LeaseSet {
		c.memberOpts = append(c.memberOpts, Lease(o.Lease))
	}
	if o.MinHold > 0 { // it counts once all are taken
		c.memberOpts = append(c.memberOpts, MayStay(o.MinHold))
	}
	if o.Wait > 0 {
		c.deadline = time.Now().Add(o.Wait)
	}
	caller := cmp.Or(o.CallSite, hold.CallSiteAt(3))       // behind acquire and Lock
	c.memberOpts = slices.Clip(caller.AddTo(c.memberOpts)) // members may append to it, side by side
	return c, cmp.Or(l.check(ctx, "lock"), err)
}

func (c *groupCall) isLate() bool { return !c.deadline.IsZero() && !time.Now().Before(c.deadline) }

// pause waits for a random time of up to d, or until the context or the deadline ends it.
func (c *groupCall) pause(d time.Duration) {
	d = rand.N(d)
	if !c.deadline.IsZero() {
		d = min(d, time.Until(c.deadline))
	}
	task.Sleep(d, c.ctx.Done())
}

// take asks for one member: once, or for as long as the call may wait.
func (c *groupCall) take(ctx context.Context, m member, wait bool) (h *Hold, err error) {
	switch {
	case !wait:
		h, err = m.TryLock(ctx, c.memberOpts...)
	case c.deadline.IsZero():
		h, err = m.Lock(ctx, c.memberOpts...)
	default:
		h, err = m.TryLock(ctx, append(c.memberOpts, Wait(time.Until(c.deadline)))...)
	}
	if err == nil && h == nil {
		err = errs.Invalid("lock %s returned neither a hold nor an error; its Lock and TryLock must return one of them", errs.Quote(m.Name()))
	}
	return h, err
}

// undoGrace is how long a caller stays whose context has ended, to send what is left to send.
const undoGrace = 10 * time.Millisecond

// undo releases members that were taken in vain. A release that gets no answer in time goes on by
// itself. The error is one that asking again won't mend.
func (c *groupCall) undo(holds ...*Hold) error {
	ctx, cancel := withMemberTimeout(c.ctx, c.memberTimeout)
	defer cancel()
	if ctx.Err() != nil {
		ctx, cancel = context.WithTimeout(context.WithoutCancel(ctx), undoGrace)
		defer cancel()
	}
	return joinExcept(releaseAll(ctx, holds), errs.ErrNotHeld, errs.ErrClosed, errs.ErrUncertain)
}

// errCanceled is the error of a caller whose context has ended, with the last one that it met.
func (l *group) errCanceled(ctx context.Context, what string, last error) error {
	return errs.WithLastError(errs.Failed(what, l.name, script.ContextError(ctx), false), last)
}

// register makes what the caller gets, once enough members are taken. A minimum time counts from here.
func (l *group) register(s *groupHold, o hold.Options) *Hold {
	if o.MinHold > 0 && !o.MinHoldDeferred { // later: it is a member itself
		_ = s.ReserveFor(o.MinHold) // if it is lost by now, its context says so
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.holds) >= l.pruneAt { // holds with a fixed lease may have been left to it
		l.holds = slices.DeleteFunc(l.holds, (*groupHold).isGone)
		l.pruneAt = 2*len(l.holds) + 8
	}
	l.holds = append(l.holds, s)
	return &Hold{s}
}

// activeHolds returns a copy of holds.
func (l *group) activeHolds() []*groupHold {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.holds)
}

// releaseExpired releases what is left of holds that ran out member by member: else a hold around
// them would still count it, and nobody could enter again from there.
//
// The holder may still be at work during the safety margin. So the release is delayed until the
// margin has passed, unless an enclosing hold keeps waiters out.
func (l *group) releaseExpired(ctx context.Context) {
	holds := l.activeHolds()
	for _, s := range holds {
		gone := s.isGone()
		if !gone && !s.ranOut() {
			continue
		}
		if gone || s.marginLeft() <= 0 || slices.ContainsFunc(holds, s.isInside) {
			s.discard(ctx)
		} else if !s.sweepDue.Swap(true) {
			time.AfterFunc(s.marginLeft(), func() { s.discard(context.WithoutCancel(s.parentCtx)) })
		}
	}
}

// Name is the members' names, joined by commas; that of a quorum is the one that they share, if
// they do.
func (l *group) Name() string { return l.name }

// Unlock releases the latest hold that this lock gave to ctx's owner, as Hold.Unlock does:
// exactly that one, also if ctx has ended, and of two calls at once each another one. An
// owner that took the members otherwise, by their own Lockers or another such lock, releases its
// latest hold of each. Errors: those of the members, joined, if fewer than needed were released;
// ErrNotHeld names the members that it doesn't have, and the others are released all the same;
// ErrNoOwner.
func (l *group) Unlock(ctx context.Context) error {
	err := l.check(ctx, "unlock")
	if err != nil {
		return err
	}
	l.releaseExpired(ctx)
	var with, around []*groupHold // taken with ctx or further in; those that ctx comes from
	for _, s := range slices.Backward(l.activeHolds()) {
		if owner.Within(s.parentCtx, ctx) {
			with = append(with, s)
		} else if owner.Within(ctx, s.Context()) {
			around = append(around, s)
		}
	}
	for _, s := range append(with, around...) {
		if err = s.claimEnd(); err == nil {
			return s.release(ctx)
		}
	}
	if err != nil { // others are about to release them: no part of those is ours
		return err
	}
	return quorumError(l.need, forEachDetached(ctx, l.memberTimeout, len(l.members), func(ctx context.Context, i int) error { return l.members[i].Unlock(ctx) }))
}

// ForceUnlock opens every member whoever holds it, and reports whether one of them was held.
// Errors: as IsLocked.
func (l *group) ForceUnlock(ctx context.Context) (bool, error) {
	opened, err := queryMembers(ctx, l, "force unlock", Locker.ForceUnlock)
	return slices.Contains(opened, true), err
}

// IsLocked reports whether the lock can't be had now, since too many members are held, by
// whomever: one of a multi lock, or so many that no majority is free. ErrUnavailable if too few
// members answered; else their errors.
func (l *group) IsLocked(ctx context.Context) (bool, error) {
	locked, err := queryMembers(ctx, l, "query", Locker.IsLocked)
	held := len(slices.DeleteFunc(locked, func(l bool) bool { return !l }))
	if held > 0 && held > len(l.members)-l.need {
		return true, nil // whatever the others are
	}
	return false, err
}

// IsHeld asks whether ctx's owner holds as many members as needed. ErrNoOwner if ctx carries
// none; else as IsLocked.
func (l *group) IsHeld(ctx context.Context) (bool, error) {
	n, err := l.HoldCount(ctx)
	return n > 0, err
}

// HoldCount is the number of holds that ctx's owner has of as many members as needed. Errors as
// IsHeld.
func (l *group) HoldCount(ctx context.Context) (int, error) {
	counts, err := queryMembers(ctx, l, "query", Locker.HoldCount)
	return nthLargest(l.need, counts), err
}

// TTL is for how long as many members as needed are held unless they are renewed: 0 if it is
// free, negative if they have no expiry. Errors as IsLocked.
func (l *group) TTL(ctx context.Context) (time.Duration, error) {
	ttls, err := queryMembers(ctx, l, "query", Locker.TTL)
	return nthLargest(l.need, ttls), err
}

// nthLargest is the largest number that need of the answers reach. A negative one, a time without an
// end, is the largest of all.
func nthLargest[T int | time.Duration](need int, answers []T) T {
	if len(answers) < max(need, 1) {
		return 0
	}
	slices.SortFunc(answers, func(a, b T) int { return cmp.Compare(uint64(b), uint64(a)) })
	return answers[need-1]
}

// queryMembers asks every member, and returns the answers. The error is ErrUnavailable if they are too
// few, or else that of the members.
func queryMembers[T any](ctx context.Context, l *group, what string, question func(Locker, context.Context) (T, error)) (answers []T, err error) {
	if err := l.check(ctx, what); err != nil {
		return nil, err
	}
	if ctx.Err() != nil {
		return nil, l.errCanceled(ctx, what, nil)
	}
	var mu sync.Mutex
	err = quorumError(l.need, forEachDetached(ctx, l.memberTimeout, len(l.members), func(ctx context.Context, i int) error {
		answer, err := question(l.members[i].Locker, ctx)
		if err == nil {
			mu.Lock()
			defer mu.Unlock()
			answers = append(answers, answer)
		}
		return err
	}))
	switch {
	case err != nil && ctx.Err() != nil:
		err = l.errCanceled(ctx, what, nil)
	case errors.Is(err, context.DeadlineExceeded), script.Temporary(err):
		err = fmt.Errorf("%w: %s %s: %d of its %d members replied: %w", errs.ErrUnavailable, what, errs.Quote(l.name), len(answers), len(l.members), err)
	}
	return answers, err
}
