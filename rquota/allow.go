package rquota

import (
	"context"
	"time"
)

// Decision is the result of [Quota.Allow].
type Decision struct {
	// Allowed reports whether the call was charged and may proceed.
	Allowed bool
	// RetryAfter is the time until all limits have room for the call, unless others take it first. It is 0 if Allowed.
	RetryAfter time.Duration
	// Limits has the state of each limit after the call, in the order of the quota's arguments.
	Limits []State
}

// State is the state of one limit.
type State struct {
	// Name, Limit and Period are the arguments of [Rate] or [Window].
	Name   string
	Limit  int64
	Period time.Duration
	// Remaining is how much more fits at once, after all reservations. A pause or a waiter can refuse a call all the same.
	Remaining int64
	// Reset is the time until a Rate is full again, or until a Window ends.
	Reset time.Duration
}

// Allow charges a call if all limits have room for it now. A limit that costs doesn't name costs 1. Allow sends one
// command and never waits for room. A refusal costs nothing, and is not an error. To read the usage, pass a cost
// of 0 for each limit.
//
// Errors:
//   - ErrInvalid: the name, a limit or a cost is invalid, a cost can never fit, or the key holds something else
//   - ErrUnavailable: Redis did not reply within the command timeout
//   - ErrUncertain, together with another error: the call may have been charged
//   - ErrNotReplicated: the call stays charged
//   - ErrDenied, ErrClosed, or the context's error
func (q *Quota) Allow(ctx context.Context, costs ...Amount) (Decision, error) {
	if err := q.obj.ValidateOpen(ctx, opAcquire); err != nil {
		return Decision{}, err
	}
	amounts, err := q.costsOf(costs)
	if err != nil {
		return Decision{}, err
	}
	finish := q.obj.Svc.BeginAcquire(q.subject(ctx))
	a, err := q.charge(ctx, amounts, 0, 0, 0)
	if err != nil {
		finish("", err)
		return Decision{}, err
	}
	d := Decision{Allowed: a.outcome == charged, RetryAfter: a.wait, Limits: make([]State, len(q.limits))}
	for i, l := range q.limits {
		d.Limits[i] = State{l.name, l.n, l.period, number(a.states[2*i]), duration(a.states[2*i+1])}
	}
	if d.Allowed {
		finish("", nil)
	} else {
		finish("", q.exhausted(a.wait))
	}
	return d, nil
}
