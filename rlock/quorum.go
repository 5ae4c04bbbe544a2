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
	"github.com/holdfast-go/holdfast/internal/lease"
	"github.com/holdfast-go/holdfast/internal/owner"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/internal/task"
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
// In a split vote several callers each get a minority. They release it without waiting for a
// server that is down, and retry after a random pause, which is longer if the servers are far
// away. A call without Wait retries too: for at most the command timeout and half of AtLeast,
// and only until it sees an owner with a majority, or a holder that is done.
//
// Members that reply after the majority are acquired in the background, within their command
// timeout. A late grant joins the hold only if the majority has been held without a break. It
// gets the hold's lease end and minimum time, and the hold's context re-enters it. Otherwise
// it is released.
//
// Members are renewed each by itself. The hold is lost, and its context ends, as soon
// as fewer than a majority of all members are held. A member that was lost, or whose
// request was refused or failed, isn't requested again meanwhile.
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
	group
	lease   time.Duration // of a hold that is renewed: the shortest of the members' clients
	timeout time.Duration // the shortest command timeout of those; 0: none is known
}

var _ Locker = (*QuorumLock)(nil)

// Quorum makes a lock of locks, a majority of which has to be held. Each belongs to
// a client of its own, on a server of its own: two of one client, or on what is known
// to be one server, are ErrInvalid from the first call, as are none, a nil one, and
// one with a bad name. It sends nothing.
func Quorum(locks ...Locker) *QuorumLock {
	l := &QuorumLock{group: group{need: len(locks)/2 + 1}, lease: lease.Max}
	l.setMembers(locks)
	if len(locks) == 0 {
		l.err = errs.Invalid("a quorum lock has no members; pass one lock for each server")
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
		if ours, ok := m.Locker.(interface{ commandTimeout() time.Duration }); ok {
			d := ours.commandTimeout()
			l.timeout = min(cmp.Or(l.timeout, d), d)
		}
	}
	l.memberTimeout = perServer(l.lease)
	return l
}

// independent refuses members that would fail together.
func independent(ms []member) error {
	for i, m := range ms {
		for _, o := range ms[:i] {
			if m.isSame(o) || m.Client != "" && (m.Client == o.Client || m.Server == o.Server) {
				return errs.Invalid("members %s and %s of a quorum lock are on the same server and would fail together; give each its own client and server", errs.Quote(o.Name()), errs.Quote(m.Name()))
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

// TryLock asks every member once, or for as long as Wait(d) says, and retries a split
// vote. Errors: as Lock, and ErrNotAcquired (a *NotAcquiredError) if so many members are
// taken that no majority is left, or if a holder is in its minimum time; ErrUnavailable if
// the members that didn't answer could have completed a majority.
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

// defaultTimeout stands in for the command timeout if no member's is known.
const defaultTimeout = 3 * time.Second

// retryWindow is for how long a call retries split votes even if it doesn't wait. It ends well before
// the minimum time of a caller that won meanwhile, so that no retry runs a job twice.
func (l *QuorumLock) retryWindow(atLeast time.Duration) time.Duration {
	window := cmp.Or(l.timeout, defaultTimeout)
	if atLeast > 0 {
		return min(window, atLeast/2)
	}
	return window
}

func (l *QuorumLock) acquire(ctx context.Context, opts []Option, forever bool) (*Hold, error) {
	c, err := l.newCall(ctx, opts, forever)
	if err != nil {
		return nil, err
	}
	term := cmp.Or(c.Lease, l.lease)
	c.memberTimeout = perServer(term)
	if owner.From(ctx) == nil { // one owner for all members
		c.ctx = owner.WithInner(ctx, owner.NewInternal())
	}
	seen, retryEnd := newBlockers(ctx, len(l.members)), time.Now().Add(l.retryWindow(c.MinHold))
	ranOut, timeout := 0, c.memberTimeout
	var last error // of the latest round that wasn't cut short, or of the first
	for n := 0; ctx.Err() == nil; n++ {
		start := time.Now()
		r, replies := l.startRound(ctx, &c, term)
		latency, early := r.collect(replies, seen, timeout)
		won := r.win()
		if won && ctx.Err() == nil && r.hold.EndedError() == nil {
			return l.register(r.hold, c.Options), nil
		}
		votes, undo := r.abandon()
		result := outcomeFailed
		switch {
		case !won:
			result, err = l.explain(votes, seen.ownID, early)
		case ctx.Err() == nil:
			err = fmt.Errorf("%w: %s: the lease of %v expired before a majority of its members was acquired; use a longer lease", errs.ErrLost, errs.Quote(l.name), term)
			ranOut++
		}
		if undo != nil {
			err = errors.Join(err, undo)
		}
		r.hold.finish(err)
		if ctx.Err() != nil {
			return nil, l.errCanceled(ctx, "lock", cmp.Or(last, err))
		}
		if result == outcomeFinal || ranOut == maxExpiredRounds {
			return nil, err
		}
		cutShort := result == outcomeUndecided || timeout < c.memberTimeout && script.Temporary(err)
		if last == nil || !cutShort || undo != nil {
			last = err
		}

		backoff := min(max(shortRetry, 2*time.Since(start))<<min(n, 5), max(longRetry, 4*latency))
		if c.waits && !c.isLate() {
			if c.pause(backoff); !c.isLate() {
				continue
			}
		}
		split := result == outcomeUndecided || result == outcomeSplit && seen.age(votes.refusals) <= c.memberTimeout
		if left := time.Until(retryEnd); split && left > 0 {
			task.Sleep(rand.N(min(backoff, left)), ctx.Done())
		}
		if timeout = min(c.memberTimeout, time.Until(retryEnd)); ctx.Err() == nil && (!split || timeout <= latency) {
			return nil, last
		}
	}
	return nil, l.errCanceled(ctx, "lock", last)
}
