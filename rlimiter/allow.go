package rlimiter

import (
	"cmp"
	"context"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/engine/hold"
	"github.com/holdfast-go/holdfast/internal/engine/numbered"
	"github.com/holdfast-go/holdfast/internal/engine/wait"
)

// Decision is the result of [Limiter.Allow].
type Decision struct {
	// Allowed reports whether the permits were granted.
	Allowed bool
	// Limit is the number of permits per Interval.
	Limit    int64
	Interval time.Duration
	// Remaining is the number of permits that are available after this call.
	Remaining int64
	// RetryAfter is the time until there will be enough permits, unless others acquire them first. It is 0 if Allowed.
	RetryAfter time.Duration
	// Reset is the time until Remaining next increases, which is when the oldest grant leaves the window.
	Reset time.Duration
}

// Allow acquires n permits if they are available now, and returns the numbers that a server needs for its rate limit
// headers. It sends one command, which concurrent calls share. It never waits for permits, and a refusal is not an
// error.
//
// Errors:
//   - ErrUnavailable: Redis did not reply within the command timeout
//   - ErrUncertain, together with another error: the permits may have been used up
//   - ErrInvalid as for [Limiter.Acquire]
//   - ErrNotReplicated: the permits stay used up
//   - ErrDenied, ErrClosed, or the context's error
func (l *Limiter) Allow(ctx context.Context, n int64) (Decision, error) {
	if err := cmp.Or(l.defaultErr, l.validatePermits(opAcquire, n), l.obj.ValidateAcquire(ctx, opAcquire)); err != nil {
		return Decision{}, err
	}
	finish := l.obj.Svc.Notify.BeginAcquire(l.subject(ctx, n))
	d, err := l.allowQueues().decide(ctx, l, n)
	if err == nil && !d.Allowed {
		finish("", busyError{&errs.NotAcquiredError{Name: l.Name(), Remaining: d.RetryAfter, Wanted: n, Free: d.Remaining}})
	} else {
		finish("", err)
	}
	return d, err
}

// allowance is the decisions for some requests of the same size.
type allowance struct {
	answer
	n int64
}

// decision returns the decision for the i-th request.
func (a allowance) decision(i int) Decision {
	d := Decision{Allowed: i < a.granted, Limit: a.rate, Interval: a.interval, Remaining: a.remaining, Reset: a.reset}
	if d.Allowed {
		d.Remaining += int64(a.granted-1-i) * a.n
	} else {
		d.RetryAfter = a.enough
	}
	return d
}

// isRefusal reports whether the requests that weren't granted are refused. Otherwise they must be sent again.
func (a allowance) isRefusal() bool { return a.refusal >= codeBusyBase }

// allow runs allow.lua for count requests of n permits each, until it grants or refuses at least one. site is the
// line of the call that began their queue.
func (l *Limiter) allow(ctx context.Context, site hold.CallSite, n int64, count int) (allowance, error) {
	q := l.newAcquirer()
	for {
		attempt := &wait.Attempt{Wanted: n, Count: count}
		op := q.Acquire(attempt)
		op.Verb, op.Grants = "allow", true
		reply, err := l.obj.Mutate(ctx, opAcquire, op)
		if err != nil {
			return allowance{}, err
		}
		l.warnOfStoredRate(reply.Detail, site)
		answer, err := l.parseAnswer(reply)
		if err = cmp.Or(err, l.result(answer, n).Err); err != nil {
			return allowance{}, err
		}
		if q.fresh.rejects(answer) {
			task.ReportProgress(ctx) // the caller must not take these round trips for silence
			undo := q.Undo(attempt, 0, answer.granted)
			undo.OnCancel = numbered.Deliver
			if _, err := l.obj.Mutate(ctx, opAcquire, undo); err != nil {
				return allowance{}, err
			}
			task.ReportProgress(ctx)
		} else if a := (allowance{answer, n}); a.granted > 0 || a.isRefusal() {
			return a, nil
		}
	}
}
