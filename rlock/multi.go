package rlock

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/lease"
	"github.com/holdfast-go/holdfast/internal/owner"
	"github.com/holdfast-go/holdfast/internal/script"
)

// MultiLock is several locks as one, all or nothing: Redisson's RedissonMultiLock.
// Its members may be of any kind, of several clients and servers, and of the
// user's own making. It has no keys of its own in Redis: it is the sum of its
// members, and whoever wants one of them alone contends with it.
//
// A lock that is given twice is taken once. Nobody waits for a member while holding
// others: a caller that is refused one releases all, waits for that one alone, and begins again
// with it, so that multi locks over the same names in another order can't block each
// other. There is no promise of fairness: one that wants many contended names may see
// many that want one of them go by.
//
// The members are taken one after the other, with two commands each for the whole hold, in
// the order of their names: each from inside the one before it, so that the hold's context
// lets its callees enter all of them again.
//
// The lease of a hold counts from the end of the acquisition, and a fixed one ends for
// all members as soon as it does for one. Its context ends as soon as one member is
// lost or released; Unlock releases all. Its fencing token is 0: fence each member with
// a FencedLock, and look at its own holds.
//
// An Unlock of a member by its own Locker ends the hold's context (ErrReleased). The
// other members stay held, and renewed, until the hold's Unlock, which gives them back
// and says ErrNotHeld of this one; if it was taken again by itself meanwhile, that is
// left alone. A hold is released without the members' own Unlock, which a type around a
// lock may have.
type MultiLock struct {
	group // its members stand in the order in which they are taken
}

var _ Locker = (*MultiLock)(nil)

// NewMultiLock makes a multi lock. Users call Client.MultiLock: resume is its Resume.
func NewMultiLock(resume func(ctx context.Context, handle string, opts ...Option) (*Hold, error), locks ...Locker) *MultiLock {
	l := &MultiLock{group{resume: resume}}
	l.setMembers(locks)
	if len(locks) == 0 {
		l.err = errs.Invalid("a multi lock has no members; pass at least one lock")
	}
	if l.err == nil {
		l.members, l.err = sortAndDedupe(l.members)
	}
	l.need = len(l.members)
	return l
}

// sortAndDedupe returns the members in the order in which every process takes them, each lock
// once.
func sortAndDedupe(ms []member) ([]member, error) {
	var once []member
	for _, m := range ms {
		if slices.ContainsFunc(once, func(o member) bool {
			return m.Client != o.Client && m.Key == o.Key && m.Server == o.Server && m.DB == o.DB
		}) {
			return nil, errs.Invalid("lock %s was passed twice, from two clients of the same server: the second would wait for the first forever; use one client", errs.Quote(m.Name()))
		}
		if !slices.ContainsFunc(once, m.isSame) {
			once = append(once, m)
		}
	}
	slices.SortStableFunc(once, func(a, b member) int {
		return cmp.Or(strings.Compare(a.Name(), b.Name()), strings.Compare(a.Server, b.Server),
			strings.Compare(b.Kind, a.Kind)) // write before read: the writer may read
	})
	return once, nil
}

// Lock waits until it has all members or ctx ends, also while Redis doesn't answer;
// with Wait(d) it is TryLock. With the Context of a hold of them it enters each once more.
//
// Errors: the context's, with what Redis said last; ErrLost if a fixed lease was used
// up, three times, before the last member was taken: choose a longer one; ErrInvalid
// for no members, a nil one, a bad name or option, or a key that holds something else;
// ErrDenied; ErrReentry; ErrClosed; those of a Locker of the user's own. After an error
// nothing is held: what may have been granted meanwhile is released in the background,
// and the call returns when ctx ends, as Locker.Lock does.
func (l *MultiLock) Lock(ctx context.Context, opts ...Option) (*Hold, error) {
	return l.acquire(ctx, opts, true)
}

// TryLock asks every member once, or for as long as Wait(d) says, and once all the
// way through however short that is: without an answer from Redis that may last the
// command timeout (WithCommandTimeout). Errors: as Lock, and ErrNotAcquired (a
// *NotAcquiredError with the remaining time of the member that refused, which the
// text names); ErrUnavailable if Redis gave no answer.
func (l *MultiLock) TryLock(ctx context.Context, opts ...Option) (*Hold, error) {
	return l.acquire(ctx, opts, false)
}

// Do runs fn while holding all members, with Hold.Context, and releases them
// afterwards, also if fn panics. Errors: those of Lock, with fn not called; else
// fn's, joined with that of the release if there is one.
func (l *MultiLock) Do(ctx context.Context, fn func(ctx context.Context) error, opts ...Option) error {
	return do(ctx, l, fn, opts)
}

// Nobody waits while holding something, so that two multi locks can't wait for each other.
// A caller that is refused a member releases what it has, waits for that member alone,
// keeps it, and asks for the others once more without waiting. Two that go on taking each
// other's members this way part at random: a caller that is refused again soon after a wait
// pauses for a random while, longer each time. And all ask in the same order, so that of
// those who begin together the first member decides, and one of them gets on.

// multiAttempt is a call of a multi lock, and what its present round has taken.
type multiAttempt struct {
	groupCall
	members []member
	holds   []*Hold   // by member; nil: not taken
	last    *Hold     // the latest of them: its context is inside all
	since   time.Time // when the first of them was taken
}

func (l *MultiLock) acquire(ctx context.Context, opts []Option, forever bool) (*Hold, error) {
	c, err := l.newCall(ctx, opts, forever)
	if err != nil {
		return nil, err
	}
	l.releaseExpired(ctx)
	ranOut, refused := 0, -1
	for round := 0; ; round++ {
		t := &multiAttempt{groupCall: c, members: l.members, holds: make([]*Hold, len(l.members))}
		if refused, err = t.round(refused); err == nil {
			s := &groupHold{of: &l.group, members: t.holds, parentCtx: ctx, holdCtx: t.last.Context, fixed: c.LeaseSet}
			return l.register(s, c.Options), nil
		}
		if c.LeaseSet && errors.Is(err, errs.ErrLost) {
			ranOut++
			if refused < 0 {
				err = fmt.Errorf("%w; the lease of %v expired, or a key disappeared, before all members were acquired; all were released; use a longer Lease", err, c.Lease)
			}
		}
		taken := slices.DeleteFunc(t.holds, func(h *Hold) bool { return h == nil })
		if undo := c.undo(taken...); undo != nil { // it may go on so: the caller has to know
			return nil, errors.Join(l.explain(ctx, refused, err), undo)
		}
		mayPass := errors.Is(err, errs.ErrLost) || errors.Is(err, errs.ErrNotAcquired) || script.Temporary(err)
		if !mayPass || ctx.Err() != nil || !c.waits || c.isLate() || ranOut == maxExpiredRounds {
			return nil, l.explain(ctx, refused, err)
		}
		if round > 0 {
			c.pause(t.maxBackoff(round))
		}
	}
}

// round waits for the first member, unless that is -1, and then tries the others. After an error it
// returns which member refused, or -1 if what was taken ended too early.
func (t *multiAttempt) round(first int) (refused int, err error) {
	if first >= 0 {
		if err := t.add(first, true); err != nil {
			return first, err
		}
	}
	for i := range t.members {
		if i == first {
			continue
		}
		if err := t.add(i, false); err != nil {
			if t.last != nil && t.ctx.Err() == nil && t.last.Context().Err() != nil {
				return -1, context.Cause(t.last.Context())
			}
			return i, err
		}
	}
	if err := t.alignLeases(); err != nil {
		return -1, err
	}
	for _, h := range t.holds {
		if !isAlive(h) {
			return -1, cmp.Or(context.Cause(h.Context()), errs.ErrLost)
		}
	}
	return -1, nil
}

// add takes a member, from inside those that are taken already.
func (t *multiAttempt) add(i int, wait bool) error {
	h, err := t.take(inner(t.ctx, t.last), t.members[i], wait)
	if err != nil {
		return err
	}
	if t.last == nil {
		t.since = time.Now()
	}
	t.holds[i], t.last = h, h
	return nil
}

// inner returns a context inside h, if there is one, for a caller that took it with ctx. An explicit
// owner stays what it is: each member then lets it in again.
func inner(ctx context.Context, h *Hold) context.Context {
	if h == nil {
		return ctx
	}
	if t := owner.From(ctx); t != nil {
		return owner.WithInner(h.Context(), t)
	}
	return h.Context()
}

// alignLeases has a fixed lease end for all members when it does for the last one that was taken:
// it counts from there.
func (t *multiAttempt) alignLeases() error {
	if !t.LeaseSet {
		return nil
	}
	end, margin := t.last.ExpiresAt(), lease.Margin(t.Lease)
	older := slices.DeleteFunc(slices.Clone(t.holds), func(h *Hold) bool { return end.Sub(h.ExpiresAt()) <= margin })
	return lossFirst(forEach(len(older), func(i int) error { return older[i].Extend(t.ctx, time.Until(end)+margin) }))
}

// explain is the error of a call that ends with that of a member.
func (l *MultiLock) explain(ctx context.Context, refused int, err error) error {
	taken, isTaken := errors.AsType[*errs.NotAcquiredError](err)
	switch {
	case ctx.Err() != nil:
		return l.errCanceled(ctx, "lock", err)
	case isTaken && len(l.members) > 1:
		return fmt.Errorf("%w (busy member: %s)", &errs.NotAcquiredError{Name: l.name, Remaining: taken.Remaining, Holder: taken.Holder}, errs.Quote(l.members[refused].Name()))
	case isTaken:
		return &errs.NotAcquiredError{Name: l.name, Remaining: taken.Remaining, Holder: taken.Holder}
	case errors.Is(err, errs.ErrNotAcquired): // a Locker of the user's own
		return fmt.Errorf("%w: %w", &errs.NotAcquiredError{Name: l.name, Remaining: -1}, err)
	}
	return fmt.Errorf("holdfast: lock %s: %w", errs.Quote(l.name), err)
}

const (
	shortPause = 2 * time.Millisecond
	longPause  = time.Second
)

// maxBackoff is how long a caller pauses at most that was refused again right after a wait: for
// some times as long as others have seen its members taken in vain.
func (t *multiAttempt) maxBackoff(round int) time.Duration {
	d := shortPause
	if t.last != nil {
		d = max(d, time.Since(t.since))
	}
	return min(d<<min(round, 3), longPause)
}
