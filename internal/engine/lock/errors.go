package lock

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/engine/owner"
)

// Internal errors. Callers never see them.
var (
	// errOpTimeout wakes the caller of a pending operation after the command timeout.
	errOpTimeout = errors.New("no reply in time")
	// errWrongLayout and errBadToken are completed by Lock.explain.
	errWrongLayout = errors.New("another kind of hash")
	errBadToken    = errors.New("no fencing token")
)

// errTooLate is the error of a call that has no grant by request.lastGrantAt.
var errTooLate = fmt.Errorf("%w: both the command timeout and the time of AtLeast have passed, so the work may have run elsewhere", errs.ErrUnavailable)

// backoffPanic carries a panic of the user's Backoff to the caller's goroutine.
type backoffPanic struct{ value any }

func (backoffPanic) Error() string { return "the backoff panicked" }

// wrapError adds the operation and the lock's name to the error of a command.
func (e *entry) wrapError(op string, err error) error {
	if err == nil || errors.Is(err, errs.ErrNotHeld) {
		return err
	}
	return fmt.Errorf("holdfast: %s %s: %w", op, errs.Quote(e.name), err)
}

func (e *entry) errNotHeld(reason errs.Reason) error {
	return &errs.NotHeldError{Name: e.name, Reason: reason}
}

// errKeyMissing returns the cause of a loss that a reply has revealed.
func (e *entry) errKeyMissing() error {
	return fmt.Errorf("%w: %s: the key is gone or belongs to another owner", errs.ErrLost, errs.Quote(e.name))
}

func (e *entry) errDetachNested(holds int) error {
	return errs.Invalid("hold of %s can't be detached: this client has %d holds of the lock; release the others first", errs.Quote(e.name), holds)
}

// errBusyLocked returns the error for a request that failed because the lock is busy, as err describes.
func (e *entry) errBusyLocked(req *request, err *errs.NotAcquiredError) error {
	if req.isResume() { // somebody has used the handle before
		return e.errNotHeld(errs.Lost)
	}
	return e.withHintLocked(req, err)
}

// withHintLocked adds to a new busy error why the call may have been blocked by its own hold.
func (e *entry) withHintLocked(req *request, err *errs.NotAcquiredError) error {
	hint := e.deadlockHintLocked(&req.scope)
	if err.Note != "" && hint != "" {
		return errs.WithNote(err, hint)
	}
	err.Note = cmp.Or(err.Note, hint)
	return err
}

// errBusyLocallyLocked is errBusyLocked for a request that a local hold blocks.
func (e *entry) errBusyLocallyLocked(now time.Time, req *request) error {
	remaining := func(l *heldLease) time.Duration { return l.untilMarginEnd(now) }
	ttl := max(e.leases.longest(Read, remaining), e.leases.longest(Write, remaining))
	if e.lapsed != nil {
		ttl = max(ttl, remaining(e.lapsed.last().margin))
	}
	return e.errBusyLocked(req, &errs.NotAcquiredError{Name: e.name, Remaining: ttl.Round(time.Millisecond), Holder: e.claim.holderID})
}

// errWaitEndedLocked returns the error of a canceled waiter. cancelErr is the error of its context or of Close, or
// nil if its wait timed out. A failure of Redis is never reported as a busy lock.
func (e *entry) errWaitEndedLocked(now time.Time, w *waiter, cancelErr error) error {
	failure := e.active.retry.lastErr
	contention := &e.active.contention
	sawBusy := w.hasReply() && !contention.lastBusy.at.Before(w.req.start) // the reply may have been a grant
	// The busy reply only adds detail to the text of cancelErr, so it may be older than this call.
	if cancelErr != nil {
		sawBusy = contention.busyCount > 0
	}
	var busy error
	isBlockedLocally := e.blockedLocallyLocked(w)
	if failure == nil && cancelErr != nil && !isBlockedLocally {
		failure = e.svc.Runner.Server(e.id.key).Err()
	}
	if isBlockedLocally {
		busy = e.errBusyLocallyLocked(now, &w.req)
	} else if failure == nil && sawBusy {
		busy = e.withHintLocked(&w.req, contention.lastError(e.name, &w.req))
	}
	switch {
	case cancelErr != nil && failure != nil:
		return errs.WithLastError(cancelErr, failure)
	case cancelErr != nil:
		return errs.WithLastError(cancelErr, busy)
	case busy != nil:
		return busy
	case failure != nil:
		return e.wrapError("lock", failure)
	}
	if err := e.svc.Runner.Paused(e.id.key); err != nil {
		return e.wrapError("lock", err)
	}
	return fmt.Errorf("%w: lock %s: the wait timed out without a reply", errs.ErrUnavailable, errs.Quote(e.name))
}

// errUnconfirmedLocked returns the ErrUncertain of a caller that stops waiting for a confirmation. cancelErr is the
// error of its context, or nil after the command timeout.
func (e *entry) errUnconfirmedLocked(op string, cancelErr error) error {
	cause := fmt.Errorf("%w within %v", errs.ErrUnavailable, e.svc.CommandTimeout)
	if e.active != nil && e.active.retry.lastErr != nil {
		cause = e.active.retry.lastErr
	} else if err := e.svc.Runner.Paused(e.id.key); err != nil {
		cause = err
	} else if cancelErr != nil {
		cause = fmt.Errorf("%w, or slower than the context allowed", errs.ErrUnavailable)
	}
	if cancelErr != nil {
		cause = errs.WithLastError(cancelErr, cause)
	}
	return fmt.Errorf("%w: %s %s: %w", errs.ErrUncertain, op, errs.Quote(e.name), cause)
}

// errNoHoldLocked returns the error of an Unlock(ctx) that finds no hold to release. If that is a loss, the call has unlocked it.
func (e *entry) errNoHoldLocked(scope *owner.Scope, mode Mode) error {
	if l := e.table.losses.take(e.id, mode, scope); l != nil {
		e.recordUnlockLocked(&l.scope)
		return e.errLost(l.cause)
	}
	switch g := e.enclosing(scope); {
	case g != nil && !g.isLive() && !errors.Is(g.cause, errs.ErrReleased):
		if g.kind.Mode == mode {
			e.unlockEndedLocked(g)
		}
		return e.errLost(g.cause)
	case g != nil && !g.isLive(), scope.Owner != nil && e.table.unlocked.get(ownerKey{e.id, scope.Owner.ID()}):
		return e.errNotHeld(errs.GivenBack)
	}
	return e.errNotHeld(errs.NeverHeld)
}

// errLost returns the error of Unlock(ctx) for a hold that was lost with cause.
func (e *entry) errLost(cause error) error {
	if errors.Is(cause, errs.ErrHeldTooLong) {
		return errs.HoldEnded(e.name, cause)
	}
	return e.errNotHeld(errs.Lost)
}

// endedError returns the error for a call on a grant that has ended.
func (g *grant) endedError(now time.Time) error {
	if isExpiry(g.cause) && !g.lease.isRenewed() {
		return &errs.NotHeldError{Name: g.entry.name, Reason: errs.Lost, Lease: g.lease.Duration(), Ago: max(now.Sub(g.lease.Deadline()), 0)}
	}
	return errs.HoldEnded(g.entry.name, g.cause)
}

// BadTokenError returns the error for a token key that holds no usable fencing token.
func (l *Lock) BadTokenError() error {
	return errs.Invalid("name %s: the key %s holds no fencing token that could still grow (an integer from 0 to 2^52 - 2); nothing was changed: choose another name, or fix the key",
		errs.Quote(l.Name()), errs.Quote(l.kind.TokenKey(l.obj.RedisKey())))
}

// explain completes the error of an acquisition. It may query Redis.
func (l *Lock) explain(ctx context.Context, err error) error {
	switch {
	case ctx.Err() != nil && errors.Is(err, ctx.Err()): // what else it matches may be the error of another call
	case errors.Is(err, errWrongLayout):
		return l.obj.WrongTypeError(ctx, nil)
	case errors.Is(err, errBadToken):
		return l.BadTokenError()
	case script.IsWrongType(err):
		return l.wrongTypeError(ctx, err)
	case errors.Is(err, errs.ErrReentry):
		return fmt.Errorf("%w: %s, and this lock is not reentrant", errs.ErrReentry, errs.Quote(l.Name()))
	case errors.Is(err, errs.ErrUpgrade):
		return fmt.Errorf("%w: %s: the caller has a read hold and would deadlock: release it first, or take the write lock before the read lock; "+
			"if this is a goroutine that the reader doesn't wait for, give it its own owner with WithOwner(context.WithoutCancel(ctx))", errs.ErrUpgrade, errs.Quote(l.Name()))
	}
	return err
}

// wrongTypeError explains a WRONGTYPE reply, which may be about the lock's key or about one of its extra keys.
func (l *Lock) wrongTypeError(ctx context.Context, err error) error {
	key := l.obj.RedisKey()
	if l.kind.ExtraKeys != nil {
		if t := l.svc.TypeOf(ctx, key); t == "hash" || t == "none" {
			return errs.Invalid("name %s: one of its helper keys, %s, holds a value of another type; it was left untouched: choose another name",
				errs.Quote(l.Name()), errs.QuoteAll(l.kind.ExtraKeys(key)))
		}
	}
	return l.obj.WrongTypeError(ctx, err)
}

// newDenialError is an ErrDenied for a lock that Redis served before.
type newDenialError struct{ error }

func (e newDenialError) Unwrap() error { return e.error }

// markNewDenialLocked returns the error of a waiter, marked for IsNewDenial.
func (e *entry) markNewDenialLocked(err error) error {
	if e.served && errors.Is(err, errs.ErrDenied) {
		return newDenialError{err}
	}
	return err
}

// IsNewDenial reports whether an acquisition failed with ErrDenied after Redis had granted the lock to this client,
// or had reported it as busy. The client's settings were therefore right, and the denial may pass.
func IsNewDenial(err error) bool {
	_, ok := errors.AsType[newDenialError](err)
	return ok
}
