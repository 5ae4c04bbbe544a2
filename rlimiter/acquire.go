package rlimiter

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/hold"
	"github.com/holdfast-go/holdfast/internal/numbered"
	"github.com/holdfast-go/holdfast/internal/object"
	"github.com/holdfast-go/holdfast/internal/wait"
)

// Option configures one call of [Limiter.TryAcquire]. Only [Wait] is valid.
type Option = hold.Option

// Wait limits how long [Limiter.TryAcquire] blocks. If d is zero or negative, it makes a single attempt.
func Wait(d time.Duration) Option { return hold.Wait(d) }

const opAcquire = "acquire permits of limiter"

// Acquire acquires n permits atomically. It blocks until they are available or ctx is done, and keeps
// retrying while Redis is unavailable. It sends one command, and one more after each wait.
//
// After an error no permits are used up. Any that Redis may have granted are released in the background.
//
// Errors:
//   - the context's error, together with the last error from Redis
//   - ErrInvalid: n is below 1, above the rate or above 2^32-1; no rate is set; the name is invalid;
//     or the key holds another kind of value
//   - ErrDenied, ErrClosed
func (l *Limiter) Acquire(ctx context.Context, n int64) error {
	return l.acquire(ctx, n, wait.Spec{Blocking: true})
}

// TryAcquire acquires n permits if they are available now, or become available within [Wait].
//
// If Redis reports that they will not be available in time, it fails immediately instead of waiting.
// A call that is queued behind other waiters of this client fails only when its wait has elapsed.
// A call without a wait bypasses that queue.
//
// It returns the errors of [Limiter.Acquire], and:
//   - ErrNotAcquired: too few permits were available. The *NotAcquiredError has the time until there
//     will be enough, unless others acquire them first.
//   - ErrUnavailable: Redis did not reply within Wait or, without Wait, within the command timeout
//   - ErrInvalid: opts contains an option other than Wait
func (l *Limiter) TryAcquire(ctx context.Context, n int64, opts ...Option) error {
	options, err := hold.ParseNonLockOptions(opAcquire, l.Name(), opts, false)
	if err != nil {
		return err
	}
	return l.acquire(ctx, n, wait.Spec{Wait: options.Wait})
}

// errUncounted means that more grants have left the window than one command can count.
// Each attempt removes some of them, so the caller retries.
var errUncounted = errors.New("the window isn't counted yet")

func (l *Limiter) acquire(ctx context.Context, n int64, spec wait.Spec) error {
	if err := cmp.Or(l.defaultErr, l.validatePermits(opAcquire, n), l.obj.ValidateOpen(ctx, opAcquire)); err != nil {
		return err
	}
	finish := l.obj.Svc.BeginAcquire(l.subject(ctx, n))
	// All waiters share one queue, so that callers that want one permit cannot starve one that wants many.
	// There is no channel, because each reply says when to retry.
	spec.QueueKey, spec.Wanted = l.obj.RedisKey(), 1
	deadline := time.Now().Add(max(spec.Wait, 0))
	acquireSpec := object.AcquireSpec{
		What: opAcquire,
		NewAttempt: func() (attempt, undo numbered.Operation) {
			member := newMember(n)
			return l.acquireOp(n, member), numbered.Operation{Verb: "undo", Args: []any{member}}
		},
		UndoIsIdempotent: true,
		OnBusy: func(code int64) (wait.Outcome, error) {
			switch code {
			case codeNoRate:
				return wait.Outcome{}, l.noRateError(opAcquire)
			case codeAboveRate:
				return wait.Outcome{}, l.obj.Invalid(opAcquire,
					"%d permits exceed the rate and can never be granted at once; acquire fewer at a time", n)
			case codeUncounted:
				return wait.Outcome{}, errUncounted
			}
			retryAfter := time.Duration(code-codeBusyBase) * time.Millisecond
			if !spec.Blocking && time.Until(deadline) < retryAfter { // waiting cannot succeed
				return wait.Outcome{}, &errs.NotAcquiredError{Remaining: retryAfter}
			}
			return wait.Outcome{TTL: retryAfter}, nil
		},
		OnUndone: func(int64) { l.wakeLocalWaiters() },
	}
	err := l.obj.Acquire(ctx, spec, acquireSpec)
	for errors.Is(err, errUncounted) {
		spec.Wait = time.Until(deadline)
		err = l.obj.Acquire(ctx, spec, acquireSpec)
	}
	if busy, ok := errors.AsType[*errs.NotAcquiredError](err); ok {
		err = busyError{&errs.NotAcquiredError{Name: l.Name(), Remaining: busy.Remaining, Wanted: n}}
	}
	finish(err)
	return err
}

// acquireOp returns the operation that requests a grant of n permits.
func (l *Limiter) acquireOp(n int64, member string) numbered.Operation {
	return numbered.Operation{Verb: "acquire", Args: append([]any{n, member}, l.defaultRate...)}
}

// newMember returns a unique sorted set member for a grant of n permits, in Lua's struct format Bc0I.
func newMember(n int64) string {
	b := make([]byte, 17, 21)
	b[0] = 16
	_, _ = rand.Read(b[1:])                                       // never fails: it aborts the program instead
	return string(binary.LittleEndian.AppendUint32(b, uint32(n))) //nolint:gosec // checked: at most 32 bits
}

// busyError is a NotAcquiredError with a text that suits a limiter.
type busyError struct{ cause *errs.NotAcquiredError }

func (r busyError) Error() string {
	text := fmt.Sprintf("%v: limiter %s: %d permits", errs.ErrNotAcquired, errs.Quote(r.cause.Name), r.cause.Wanted)
	if r.cause.Remaining < 0 {
		return text
	}
	return fmt.Sprintf("%s, available in %v", text, r.cause.Remaining)
}

func (r busyError) Unwrap() error { return r.cause }
