package rlock

import (
	"context"

	"github.com/holdfast-go/holdfast/internal/errs"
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
	together // its members stand in the order in which they are taken
	resume   resumeFunc
}

var _ Locker = (*MultiLock)(nil)

// NewMultiLock makes a multi lock. Users call Client.MultiLock: resume is its Resume.
func NewMultiLock(resume func(ctx context.Context, handle string, opts ...Option) (*Hold, error), locks ...Locker) *MultiLock {
	l := &MultiLock{together{name: joinNames(locks)}, resume}
	if len(locks) == 0 {
		l.err = errs.Invalid("a multi lock was made of no locks: give it one or more")
	}
	if l.err == nil {
		l.members, l.err = locate(locks)
	}
	if l.err == nil {
		l.members, l.err = arrange(l.members)
	}
	l.need = len(l.members)
	return l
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
