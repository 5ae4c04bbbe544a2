package rlimiter

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/engine/hold"
	"github.com/holdfast-go/holdfast/internal/engine/numbered"
	"github.com/holdfast-go/holdfast/internal/engine/object"
	"github.com/holdfast-go/holdfast/internal/engine/wait"
)

// Option configures one call of [Limiter.TryAcquire]. Only [Wait] is valid.
type Option = hold.Option

// Wait limits how long [Limiter.TryAcquire] blocks. If d is zero or negative, it makes a single attempt.
func Wait(d time.Duration) Option { return hold.Wait(d) }

const opAcquire = "acquire permits of limiter"

// Acquire acquires n permits atomically. It blocks until they are available or ctx is done, and keeps
// retrying while Redis is unavailable. It sends one command, and a few more if it waits.
//
// After an error no permits are used up. Permits that Redis may have granted are released in the
// background.
//
// Errors:
//   - the context's error, together with the last error from Redis
//   - ErrInvalid: n is below 1, above the rate or above 2^32-1; no rate is set; the name is invalid;
//     or the key holds another kind of value
//   - ErrNotReplicated, ErrDenied, ErrClosed
func (l *Limiter) Acquire(ctx context.Context, n int64) error {
	return l.acquire(ctx, n, wait.Request{Blocking: true})
}

// TryAcquire acquires n permits if they are available now, or become available within [Wait].
//
// If Redis reports that the permits will not be available in time, TryAcquire fails immediately instead of
// waiting. If it is queued behind other waiters, of any client, it may block for the whole Wait before it
// fails. A call without Wait bypasses the queue, so it can succeed where a call with Wait fails.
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
	return options.Explain(l.acquire(ctx, n, wait.Request{Wait: options.Wait}))
}

func (l *Limiter) acquire(ctx context.Context, n int64, request wait.Request) error {
	if err := cmp.Or(l.defaultErr, l.validatePermits(opAcquire, n), l.obj.ValidateOpen(ctx, opAcquire)); err != nil {
		return err
	}
	finish := l.obj.Svc.Notify.BeginAcquire(l.subject(ctx, n))
	key := l.obj.RedisKey()
	request.Key, request.Class = key, wait.Class{Wanted: n, Args: l.defaultText}
	// Callers that want one permit must not starve one that wants many. Those that don't wait bypass them.
	if request.Blocking || request.Wait > 0 {
		request.Order = wait.Strict
		request.Clients = l.clients()
	} else {
		request.Variant = "try"
	}
	request.What, request.Acquirer = opAcquire, l.newAcquirer()
	_, err := l.obj.Acquire(ctx, object.Caller{Kind: "limiter", Role: hold.Standing, Site: hold.CallSiteAt(2)}, request)
	if busy, ok := errors.AsType[*errs.NotAcquiredError](err); ok {
		err = busyError{busy}
	}
	finish("", err)
	return err
}

// acquirer implements wait.Acquirer with acquire.lua. The IDs of an attempt are its members of the window.
type acquirer struct {
	limiter *Limiter
	fresh   freshness
}

func (l *Limiter) newAcquirer() *acquirer { return &acquirer{l, freshness{runner: l.obj.Svc.Runner}} }

func (q *acquirer) Acquire(a *wait.Attempt) numbered.Operation {
	a.IDs = make([]wait.ID, a.Count)
	for i := range a.IDs {
		a.IDs[i] = wait.ID(newMember(a.Wanted))
	}
	op := q.limiter.acquireOp(a.Wanted, concat(a.IDs))
	if a.Follows {
		op.Verb = "acquire_next"
	}
	return op
}

func (q *acquirer) Decode(a *wait.Attempt, reply numbered.Reply) wait.Result {
	q.limiter.warnOfStoredRate(reply.Detail, a.Site())
	answer, err := q.limiter.parseAnswer(reply)
	if err != nil || q.fresh.rejects(answer) {
		return wait.Result{Err: err, Retry: err == nil, Unusable: a.Count}
	}
	return q.limiter.result(answer, a.Wanted)
}

func (q *acquirer) Undo(a *wait.Attempt, from, to int) numbered.Operation {
	return q.limiter.passOn(numbered.Operation{Verb: "undo", Args: script.ArgsOf(concat(a.IDs[from:to]))})
}

func concat(members []wait.ID) string {
	var all strings.Builder
	for _, member := range members {
		all.WriteString(string(member))
	}
	return all.String()
}

// result returns what an answer means for requests of n permits each.
func (l *Limiter) result(a answer, n int64) (r wait.Result) {
	if a.refusal != codeNoRefusal {
		r = l.parseBusy(a.refusal, n)
	}
	r.Granted, r.Enough = a.granted, a.enough
	r.Busy.LeftToOthers = a.refusal >= codeBusyBase && a.enough == 0
	return r
}

// acquireOp returns the operation that requests a grant of n permits for each of the concatenated members.
func (l *Limiter) acquireOp(n int64, members string) numbered.Operation {
	return numbered.Operation{Verb: "acquire", Args: script.ArgsOf(n, members, l.defaultRate)}
}

// parseBusy decodes the refusal of a request for n permits.
func (l *Limiter) parseBusy(code, n int64) wait.Result {
	switch code {
	case codeNoRate:
		return wait.Result{Err: l.noRateError(opAcquire)}
	case codeAboveRate:
		return wait.Result{Err: l.obj.Invalid(opAcquire,
			"%d permits exceed the rate and can never be granted at once; acquire fewer at a time", n)}
	case codeUndecided:
		return wait.Result{Retry: true}
	}
	return wait.Result{Busy: wait.Outcome{TTL: time.Duration(code-codeBusyBase) * time.Millisecond}}
}

// newMember returns a unique sorted set member for a grant of n permits, in Lua's struct format Bc0I.
func newMember(n int64) string {
	b := make([]byte, 17, 21)
	b[0] = 16
	_, _ = rand.Read(b[1:])                                       // never fails: it aborts the program instead
	return string(binary.LittleEndian.AppendUint32(b, uint32(n))) // checked: at most 32 bits
}

// busyError is a NotAcquiredError with a text that suits a limiter.
type busyError struct{ cause *errs.NotAcquiredError }

func (r busyError) Error() string {
	text := fmt.Sprintf("%v: limiter %s: %d permits", errs.ErrNotAcquired, errs.Quote(r.cause.Name), r.cause.Wanted)
	if r.cause.Remaining <= 0 {
		return text
	}
	return fmt.Sprintf("%s, available in %v", text, r.cause.Remaining)
}

func (r busyError) Unwrap() error { return r.cause }
