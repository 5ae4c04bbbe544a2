package rlock

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/lease"
	"github.com/holdfast-go/holdfast/internal/owner"
	"github.com/holdfast-go/holdfast/internal/script"
)

// QuorumLock is a lock on several independent servers, taken by whoever has a
// majority of them: it works on while a minority is down. It is the algorithm that
// Redis calls Redlock (https://redis.io/docs/latest/develop/clients/patterns/distributed-locks/),
// and the part of Redisson's RedissonRedLock. Make it of one lock on each server, by
// a client each, mostly of the same name; three or five are usual.
//
// All members are asked at once, each within a tenth of the lease (50 to 500 ms). It is
// held if a majority was granted, and what is left of the lease then, less 1 % of it
// and 2 ms for the drift of clocks, is positive. Otherwise all is released, and, where
// there is time to wait, everything tried again after a random pause of up to 200 ms:
// waiters aren't told of a release. There is no order among waiters.
//
// Members are renewed each by itself. The hold is lost, and its context ends, as soon
// as fewer than a majority of all members are held. A member that was lost, or never
// taken, isn't taken again meanwhile.
//
// How safe this is has been disputed. Martin Kleppmann (“How to do distributed
// locking”, https://martin.kleppmann.com/2016/02/08/how-to-do-distributed-locking.html)
// shows that it rests on bounded delays and pauses and on clocks that don't jump, and
// that no fencing token comes out of it; Salvatore Sanfilippo answers (“Is Redlock
// safe?”, http://antirez.com/news/101) that the pauses it can't bear are those that
// no lease bears. Both agree on the remedy where a mistake corrupts data: let the
// resource refuse what comes late, with the token of a FencedLock on one server, not
// with a quorum. A quorum saves from the loss of servers, not from a late holder. A
// server that restarts without its data must stay away for a whole lease, else two
// majorities can share it. See docs/quorum.md.
//
// An Unlock of a member by its own Locker takes it out of the quorum's hold; if it is
// taken again by itself, that is left alone. A hold is released without the members'
// own Unlock, which a type around a lock may have.
//
// Hold.Detach is ErrInvalid, since its members belong to several clients, and the
// fencing token is 0.
type QuorumLock struct {
	together
	lease time.Duration // of a hold that is renewed: the shortest of the members' clients
}

var _ Locker = (*QuorumLock)(nil)

// Quorum makes a lock of locks, a majority of which has to be held. Each belongs to
// a client of its own, on a server of its own: two of one client, or on what is known
// to be one server, are ErrInvalid from the first call, as are none, a nil one, and
// one with a bad name. It sends nothing.
func Quorum(locks ...Locker) *QuorumLock {
	l := &QuorumLock{together{need: len(locks)/2 + 1}, lease.Max}
	l.setMembers(locks)
	if len(locks) == 0 {
		l.err = errs.Invalid("a quorum lock was made of no locks: give it one on each of several servers")
	}
	if l.err != nil {
		return l
	}
	l.err = independent(l.members)
	if !slices.ContainsFunc(locks, func(m Locker) bool { return m.Name() != locks[0].Name() }) {
		l.name = locks[0].Name()
	}
	for _, m := range l.members {
		if m.Lease > 0 {
			l.lease = min(l.lease, m.Lease)
		}
	}
	l.perMember = perServer(l.lease)
	return l
}

// independent refuses members that would fail together.
func independent(ms []member) error {
	for i, m := range ms {
		for _, o := range ms[:i] {
			if m.isSame(o) || m.Client != "" && (m.Client == o.Client || m.Server == o.Server) {
				return errs.Invalid("two members of a quorum lock, %s and %s, are on one server: they would fail together; give each a client of its own, on a server of its own", errs.Quote(o.Name()), errs.Quote(m.Name()))
			}
		}
	}
	return nil
}

// Lock tries until it has a majority or ctx ends; with Wait(d) it is TryLock. An
// owner that holds it enters once more.
//
// Errors: the context's; ErrLost if the lease was used up, three times, before a
// majority was taken: choose a longer one; ErrInvalid, ErrDenied, ErrReentry, ErrClosed
// and those of a Locker of the user's own, if so many members answer them that no
// majority is left. After an error nothing is held: what may have been granted is
// released, in the background if a server doesn't answer.
func (l *QuorumLock) Lock(ctx context.Context, opts ...Option) (*Hold, error) {
	return l.acquire(ctx, opts, true)
}

// TryLock asks every member once, or for as long as Wait(d) says. Errors: as Lock,
// and ErrNotAcquired (a *NotAcquiredError) if a majority answered and it is taken;
// ErrUnavailable if no majority answered.
func (l *QuorumLock) TryLock(ctx context.Context, opts ...Option) (*Hold, error) {
	return l.acquire(ctx, opts, false)
}

// Do runs fn while holding the lock, with Hold.Context, and releases it
// afterwards, also if fn panics. Errors: those of Lock, with fn not called; else
// fn's, joined with that of the release if there is one.
func (l *QuorumLock) Do(ctx context.Context, fn func(ctx context.Context) error, opts ...Option) error {
	return do(ctx, l, fn, opts)
}

// perServer is the time that one server is given, for a lease of d. A server that is down must not
// cost the others their lease.
func perServer(d time.Duration) time.Duration {
	return min(max(d/10, 50*time.Millisecond), 500*time.Millisecond)
}

// Bounds of the random time until the next try. It parts those who took each
// other's majority.
const (
	shortRetry = 10 * time.Millisecond
	longRetry  = 200 * time.Millisecond
)

func (l *QuorumLock) acquire(ctx context.Context, opts []Option, forever bool) (*Hold, error) {
	c, err := l.newCall(ctx, opts, forever)
	if err != nil {
		return nil, err
	}
	term := cmp.Or(c.Lease, l.lease)
	c.perMember = perServer(term)
	if owner.From(ctx) == nil { // one owner for all members
		c.ctx = owner.WithInner(ctx, owner.MintHidden())
	}
	ranOut, final := 0, false
	var last error // of the round before
	for round := 0; ctx.Err() == nil; round++ {
		start := time.Now()
		s := &several{of: &l.together, from: ctx, fixed: c.LeaseSet, perMember: c.perMember}
		s.inside = sync.OnceValue(s.majorityContext)
		switch votes := l.askAll(&c, s); {
		case len(s.members) < l.need:
			final, err = l.whyNot(ctx, len(s.members), votes)
		case s.over() != nil:
			err = fmt.Errorf("%w: %s: its lease of %v was used up before a majority of its members was taken: choose a longer one", errs.ErrLost, errs.Quote(l.name), term)
		default:
			return l.handOut(s, c.Options), nil
		}
		if undo := c.undo(s.members...); undo != nil {
			err = errors.Join(err, undo)
		}
		s.end(err)
		if ctx.Err() != nil {
			return nil, l.errLeft(ctx, "lock", cmp.Or(last, err)) // err is that this round was cut short
		}
		if errors.Is(err, errs.ErrLost) {
			ranOut++
		}
		if final || !c.waits || ranOut == tries {
			return nil, err
		}
		last = err
		c.pause(min(max(shortRetry, 2*time.Since(start))<<min(round, 5), longRetry))
		if ctx.Err() == nil && c.isLate() {
			return nil, err
		}
	}
	return nil, l.errLeft(ctx, "lock", last)
}

// askAll asks all members at once, each within the time that one is given. It adds their holds to
// s, and returns their errors. Once there is a majority the others get as much time again as that took.
func (l *QuorumLock) askAll(c *call, s *several) []error {
	start := time.Now()
	patience, cancel := within(c.ctx, c.perMember)
	defer cancel()
	grace := time.AfterFunc(c.perMember, cancel)
	defer grace.Stop()
	return forEach(len(l.members), func(i int) error {
		// The context of the member's hold derives from this one, so patience may end it only until the grant.
		ctx, end := context.WithCancelCause(c.ctx)
		stop := context.AfterFunc(patience, func() { end(script.ErrPatience) })
		h, err := c.take(ctx, l.members[i], false)
		if inTime := stop(); err == nil && !inTime { // granted in the moment in which its context ended
			err = errors.Join(errs.ErrUnavailable, c.undo(h))
		}
		if err != nil {
			end(nil)
			return err
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		s.members, s.free = append(s.members, h), append(s.free, end)
		if len(s.members) == l.need {
			grace.Reset(max(time.Since(start), shortRetry))
		}
		return nil
	})
}

// whyNot is why there is no majority: because others have it, because too few
// servers answer, or, finally, because of something that another try won't change.
func (l *QuorumLock) whyNot(ctx context.Context, granted int, votes []error) (final bool, err error) {
	var silent, broken []error
	var refusals []errs.NotAcquiredError
	for _, err := range votes {
		switch taken, isTaken := errors.AsType[*errs.NotAcquiredError](err); {
		case isTaken:
			refusals = append(refusals, *taken)
		case errors.Is(err, errs.ErrNotAcquired):
			refusals = append(refusals, errs.NotAcquiredError{Remaining: -1})
		case script.Temporary(err):
			silent = append(silent, err)
		case ctx.Err() == nil && (errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled)): // its time ran out
			silent = append(silent, fmt.Errorf("%w: %w", errs.ErrUnavailable, err))
		case err != nil:
			broken = append(broken, err)
		}
	}
	switch {
	case len(broken) > len(l.members)-l.need:
		return true, fmt.Errorf("holdfast: lock %s: %w", errs.Quote(l.name), errors.Join(broken...))
	case granted+len(refusals) >= l.need:
		// Once as many are free as are missing; a negative time, without an end, is the longest.
		slices.SortFunc(refusals, func(a, b errs.NotAcquiredError) int { return cmp.Compare(uint64(a.Remaining), uint64(b.Remaining)) })
		last := refusals[l.need-granted-1]
		return false, &errs.NotAcquiredError{Name: l.name, Remaining: last.Remaining, Holder: last.Holder}
	}
	return false, fmt.Errorf("%w: lock %s: %d of its %d members answered: %w", errs.ErrUnavailable, errs.Quote(l.name), granted+len(refusals), len(l.members),
		errors.Join(append(silent, broken...)...))
}

// majorityContext makes the context of a quorum's hold: it ends when no majority is left. It is
// inside the holds of all members.
func (s *several) majorityContext() context.Context {
	members := make([]context.Context, len(s.members))
	for i, h := range s.members {
		members[i] = h.Context()
	}
	look := func() error {
		if !s.ExpiresAt().IsZero() {
			return nil
		}
		var lost []error
		var other error
		for _, m := range members {
			if why := context.Cause(m); errors.Is(why, errs.ErrLost) {
				lost = append(lost, why)
			} else {
				other = cmp.Or(other, why)
			}
		}
		if len(lost) == 0 || s.begun.Load() && len(members)-len(lost) >= s.of.need { // else a loss has ended it
			return other
		}
		return fmt.Errorf("%w (no majority of %s is left)", lost[0], errs.Quote(s.Name()))
	}
	ctx := lease.NewContext(s.from, fmt.Sprintf("Hold(%q)", s.Name()), owner.At(owner.Join(s.from, members...)), s, look)
	for _, m := range members {
		context.AfterFunc(m, func() { _ = ctx.Err() }) // which looks
	}
	return ctx
}
