package rlock

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/lease"
	"github.com/holdfast-go/holdfast/internal/script"
)

// Nobody waits while holding something, so that two multi locks can't wait for each other.
// A caller that is refused a member releases what it has, waits for that member alone,
// keeps it, and asks for the others once more without waiting. Two that go on taking each
// other's members this way part at random: a caller that is refused again soon after a wait
// pauses for a random while, longer each time. And all ask in the same order, so that of
// those who begin together the first member decides, and one of them gets on.

// taking is one call of Lock or TryLock.
type taking struct {
	*MultiLock
	terms
	ctx context.Context //nolint:containedctx // lives as long as the call

	holds []*Hold   // what is taken so far, by member
	last  *Hold     // the latest of them: its context is inside all
	since time.Time // when the first of them was taken
}

// tries is how often a hold may be over before its last member is taken.
const tries = 3

func (l *MultiLock) acquire(ctx context.Context, opts []Option, forever bool) (*Hold, error) {
	terms, err := l.termsOf(ctx, opts, forever)
	if err != nil {
		return nil, err
	}
	l.taken.sweep(ctx)
	t := &taking{MultiLock: l, terms: terms, ctx: ctx}
	ranOut, first := 0, -1
	for round := 0; ; round++ {
		refused, err := t.round(first)
		if err == nil {
			return t.hold(), nil
		}
		if undo := t.undo(); undo != nil { // it may go on so: the caller has to know
			return nil, errors.Join(t.explain(refused, err), undo)
		}
		if errors.Is(err, errs.ErrLost) {
			if t.fixed > 0 { // it may be too short
				ranOut++
			}
		} else if !errors.Is(err, errs.ErrNotAcquired) && !script.Temporary(err) {
			return nil, t.explain(refused, err)
		}
		if ctx.Err() != nil || !t.waits || t.isLate() || ranOut == tries {
			return nil, t.explain(refused, err)
		}
		if round > 0 {
			t.pause(ctx, t.longest(round))
		}
		first = refused
	}
}

// round waits for the first member, if there is one to wait for, and then tries the others.
// It returns which member refused, or -1 if what was taken ended too early.
func (t *taking) round(first int) (refused int, err error) {
	t.holds, t.last = make([]*Hold, len(t.members)), nil
	if first >= 0 {
		if err := t.take(first, true); err != nil {
			return first, err
		}
	}
	for i := range t.members {
		if i == first {
			continue
		}
		if err := t.take(i, false); err != nil {
			if t.last != nil && t.ctx.Err() == nil && t.last.Context().Err() != nil {
				return -1, t.tooShort(context.Cause(t.last.Context()))
			}
			return i, err
		}
	}
	if t.fixed > 0 {
		if err := t.align(); err != nil {
			return -1, err
		}
	}
	for _, h := range t.holds {
		if !isAlive(h) {
			return -1, t.tooShort(cmp.Or(context.Cause(h.Context()), errs.ErrLost))
		}
	}
	return -1, nil
}

// take takes a member, from inside those that are taken already.
func (t *taking) take(i int, wait bool) (err error) {
	m, ctx := t.members[i], t.ctx
	if t.last != nil {
		ctx = inner(t.ctx, t.last)
	}
	var h *Hold
	switch {
	case !wait:
		h, err = m.TryLock(ctx, t.pass...)
	case t.deadline.IsZero():
		h, err = m.Lock(ctx, t.pass...)
	default:
		h, err = m.TryLock(ctx, append(t.pass, Wait(time.Until(t.deadline)))...)
	}
	if err == nil && h == nil {
		err = errNoHold(m)
	}
	if err != nil {
		return err
	}
	if t.last == nil {
		t.since = time.Now()
	}
	t.holds[i], t.last = h, h
	return nil
}

// align has a fixed lease end for all members when it does for the last one that was taken:
// it counts from there.
func (t *taking) align() error {
	end, margin := t.last.ExpiresAt(), lease.Margin(t.fixed)
	var older []*Hold
	for _, h := range t.holds {
		if end.Sub(h.ExpiresAt()) > margin {
			older = append(older, h)
		}
	}
	each := forEach(len(older), func(i int) error { return older[i].Extend(t.ctx, time.Until(end)+margin) })
	if err := lossFirst(each); err != nil {
		return t.tooShort(err)
	}
	return nil
}

// tooShort is the error of an acquisition whose first members were over before the last one
// was taken.
func (t *taking) tooShort(cause error) error {
	if t.fixed > 0 && errors.Is(cause, errs.ErrLost) {
		return fmt.Errorf("%w; the lease of %v was used up, or its key gone, before all members were taken: all were released, choose a longer one", cause, t.fixed)
	}
	return cause
}

// hold makes one hold of all.
func (t *taking) hold() *Hold {
	s := &several{
		name: t.name, need: len(t.holds), members: t.holds, from: t.ctx, inside: t.last.Context, fixed: t.fixed > 0, resume: t.resume,
	}
	return t.handOut(s, t.atLeast)
}

// explain is the error of a call that ends with that of a member.
func (t *taking) explain(refused int, err error) error {
	taken, isTaken := errors.AsType[*errs.NotAcquiredError](err)
	switch {
	case t.ctx.Err() != nil:
		return errLeft(t.ctx, t.name, err)
	case isTaken && len(t.members) > 1:
		return fmt.Errorf("%w, by its member %s", &errs.NotAcquiredError{Name: t.name, Remaining: taken.Remaining, Holder: taken.Holder}, errs.Quote(t.members[refused].Name()))
	case isTaken:
		return &errs.NotAcquiredError{Name: t.name, Remaining: taken.Remaining, Holder: taken.Holder}
	case errors.Is(err, errs.ErrNotAcquired): // a Locker of the user's own
		return fmt.Errorf("%w: %w", &errs.NotAcquiredError{Name: t.name, Remaining: -1}, err)
	}
	return fmt.Errorf("holdfast: lock %s: %w", errs.Quote(t.name), err)
}

// errLeft is the error of a caller whose context has ended: with the last one that it met,
// which is an outage, too, if it was one, but not "taken".
func errLeft(ctx context.Context, name string, last error) error {
	err := fmt.Errorf("holdfast: lock %s: %w", errs.Quote(name), script.ContextError(ctx))
	switch {
	case last == nil:
		return err
	case errors.Is(last, errs.ErrUnavailable):
		return fmt.Errorf("%w (%w)", err, last)
	default:
		return fmt.Errorf("%w (%v)", err, last) //nolint:errorlint // on purpose, see above
	}
}

// undo releases what is taken. A caller whose context has ended doesn't wait for Redis'
// word: each member goes on by itself. The error is one that asking again won't mend.
func (t *taking) undo() error {
	var holds []*Hold
	for _, h := range t.holds {
		if h != nil {
			holds = append(holds, h)
		}
	}
	return undo(t.ctx, holds)
}

// leaving is how long a caller stays whose context has ended, to send what is left to send.
const leaving = 10 * time.Millisecond

func undo(ctx context.Context, holds []*Hold) error {
	if len(holds) == 0 {
		return nil
	}
	if ctx.Err() != nil {
		bound, cancel := context.WithTimeout(context.WithoutCancel(ctx), leaving)
		defer cancel()
		ctx = bound
	}
	var failed []error
	for _, err := range releaseAll(ctx, holds) {
		if !errors.Is(err, errs.ErrNotHeld) && !errors.Is(err, errs.ErrClosed) && !errors.Is(err, errs.ErrUncertain) {
			failed = append(failed, err)
		}
	}
	return errors.Join(failed...)
}

const (
	shortPause = 2 * time.Millisecond
	longPause  = time.Second
)

// longest is how long a caller pauses at most that was refused again right after a wait: for
// some times as long as others have seen its members taken in vain.
func (t *taking) longest(round int) time.Duration {
	d := shortPause
	if t.last != nil {
		d = max(d, time.Since(t.since))
	}
	return min(d<<min(round, 3), longPause)
}
