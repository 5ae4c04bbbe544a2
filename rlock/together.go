package rlock

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/hold"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/internal/task"
)

// together is what a MultiLock and a QuorumLock have in common: several locks, so many of which
// have to be held.
type together struct {
	name      string
	members   []member
	need      int
	perMember time.Duration // one member may take so long to answer; 0: as long as it likes
	err       error         // told at the first call
	taken     taken
}

// check refuses calls that make no sense.
func (l *together) check(ctx context.Context, what string) error {
	if l.err == nil && ctx == nil {
		return hold.ErrNilContext(what, l.name)
	}
	return l.err
}

// terms are what the options of one Lock or TryLock mean for several locks.
type terms struct {
	pass     []Option      // those that members are given
	fixed    time.Duration // the lease; 0: it is renewed
	atLeast  time.Duration // see AtLeast
	waits    bool
	deadline time.Time // of the wait; zero: that of the context
}

// termsOf checks a call and reads its options. forever: it waits unless they say otherwise.
func (l *together) termsOf(ctx context.Context, opts []Option, forever bool) (terms, error) {
	o, err := hold.Collect(opts)
	t := terms{waits: forever && !o.WaitSet || o.Wait > 0}
	if o.LeaseSet {
		t.fixed, t.pass = o.Lease, []Option{Lease(o.Lease)}
	}
	if o.AtLeast > 0 {
		t.pass = append(t.pass, MayStay(o.AtLeast))
	}
	if !o.Later { // else it is a member itself
		t.atLeast = o.AtLeast
	}
	if o.Wait > 0 {
		t.deadline = time.Now().Add(o.Wait)
	}
	caller := cmp.Or(o.Caller, hold.CallerAt(3)) // behind acquire and Lock
	t.pass = slices.Clip(caller.AddTo(t.pass))   // members may append to it, side by side
	return t, cmp.Or(l.check(ctx, "lock"), err)
}

func (t terms) isLate() bool { return !t.deadline.IsZero() && !time.Now().Before(t.deadline) }

// pause waits for a random time of up to d, or until ctx or the deadline ends it.
func (t terms) pause(ctx context.Context, d time.Duration) {
	d = rand.N(d)
	if !t.deadline.IsZero() {
		d = min(d, time.Until(t.deadline))
	}
	task.Sleep(d, ctx.Done())
}

// handOut makes what the caller gets, once enough members are taken. A minimum time counts from here.
func (l *together) handOut(s *several, atLeast time.Duration) *Hold {
	if atLeast > 0 {
		_ = s.StayFor(atLeast) // if it is lost by now, its context says so
	}
	l.taken.note(s)
	return &Hold{s}
}

// Name is the members' names, joined by commas; that of a quorum is the one that they share, if
// they do.
func (l *together) Name() string { return l.name }

// Unlock releases the latest hold that this lock gave to ctx's owner, as Hold.Unlock does:
// exactly that one, also if ctx has ended, and of two calls at once each another one. An
// owner that took the members otherwise, by their own Lockers or another such lock, releases its
// latest hold of each. Errors: those of the members, joined, if fewer than needed were released;
// ErrNotHeld names the members that it doesn't have, and the others are released all the same;
// ErrNoOwner.
func (l *together) Unlock(ctx context.Context) error {
	if err := l.check(ctx, "unlock"); err != nil {
		return err
	}
	if found, err := l.taken.unlock(ctx); found {
		return err
	}
	return verdict(l.need, each(ctx, l.perMember, l.members, func(ctx context.Context, m member) error { return m.Unlock(ctx) }))
}

// ForceUnlock opens every member whoever holds it, and reports whether one of them was held.
// Errors: as IsLocked.
func (l *together) ForceUnlock(ctx context.Context) (bool, error) {
	opened, err := ask(ctx, l, "force unlock", func(ctx context.Context, m member) (bool, error) { return m.ForceUnlock(ctx) })
	return slices.Contains(opened, true), err
}

// IsLocked reports whether the lock can't be had now, since too many members are held, by
// whomever: one of a multi lock, or so many that no majority is free. ErrUnavailable if too few
// members answered; else their errors.
func (l *together) IsLocked(ctx context.Context) (bool, error) {
	locked, err := ask(ctx, l, "look at", func(ctx context.Context, m member) (bool, error) { return m.IsLocked(ctx) })
	held := len(slices.DeleteFunc(locked, func(l bool) bool { return !l }))
	if held > 0 && held > len(l.members)-l.need {
		return true, nil // whatever the others are
	}
	return false, err
}

// IsHeld asks whether ctx's owner holds as many members as needed. ErrNoOwner if ctx carries
// none; else as IsLocked.
func (l *together) IsHeld(ctx context.Context) (bool, error) {
	n, err := l.HoldCount(ctx)
	return n > 0, err
}

// HoldCount is the number of holds that ctx's owner has of as many members as needed. Errors as
// IsHeld.
func (l *together) HoldCount(ctx context.Context) (int, error) {
	counts, err := ask(ctx, l, "look at", func(ctx context.Context, m member) (int, error) { return m.HoldCount(ctx) })
	return reached(l, counts), err
}

// TTL is for how long as many members as needed are held unless they are renewed: 0 if it is
// free, negative if they have no expiry. Errors as IsLocked.
func (l *together) TTL(ctx context.Context) (time.Duration, error) {
	// Negative, without an expiry, is the longest of all.
	ttls, err := ask(ctx, l, "look at", func(ctx context.Context, m member) (uint64, error) {
		d, err := m.TTL(ctx)
		return uint64(d), err
	})
	return time.Duration(reached(l, ttls)), err
}

// reached is the largest number that as many members as needed reach, of those that answered.
func reached[T cmp.Ordered](l *together, answers []T) (n T) {
	if len(answers) < max(l.need, 1) {
		return n
	}
	slices.Sort(answers)
	return answers[len(answers)-l.need]
}

// each runs f for every member at once, within the time that one is given, and returns the
// errors. If it ends a hold that ctx comes from, that doesn't cut it short, nor does a ctx that
// has ended before.
func each(ctx context.Context, perMember time.Duration, members []member, f func(context.Context, member) error) []error {
	ctx, done := outlast(ctx, perMember)
	defer done()
	return forEach(len(members), func(i int) error { return f(ctx, members[i]) })
}

// ask asks every member, and returns the answers. The error is ErrUnavailable if they are too
// few, or else that of the members.
func ask[T any](ctx context.Context, l *together, what string, f func(ctx context.Context, m member) (T, error)) (answered []T, err error) {
	if err := l.check(ctx, what); err != nil {
		return nil, err
	}
	if ctx.Err() != nil {
		return nil, fmt.Errorf("holdfast: %s %s: %w", what, errs.Quote(l.name), script.ContextError(ctx))
	}
	vals := make(chan T, len(l.members))
	failed := each(ctx, l.perMember, l.members, func(ctx context.Context, m member) error {
		val, err := f(ctx, m)
		if err == nil {
			vals <- val
		}
		return err
	})
	close(vals)
	for val := range vals {
		answered = append(answered, val)
	}
	err = verdict(l.need, failed)
	switch {
	case err == nil:
		return answered, nil
	case ctx.Err() != nil:
		err = fmt.Errorf("holdfast: %s %s: %w", what, errs.Quote(l.name), script.ContextError(ctx))
	case errors.Is(err, context.DeadlineExceeded), script.Temporary(err):
		err = fmt.Errorf("%w: %s %s: %d of its %d members answered: %w", errs.ErrUnavailable, what, errs.Quote(l.name), len(answered), len(l.members), err)
	}
	return answered, err
}
