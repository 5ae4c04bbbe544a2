package rquota

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/conn/script"
)

// Decision is the result of [Quota.Allow] or [Quota.Usage].
type Decision struct {
	// Allowed reports whether the call was charged and may proceed. For Usage, it reports whether a call that costs 1
	// would be allowed.
	Allowed bool
	// RetryAfter is the time until all limits have room for the call, unless other calls use that room first. It is 0 if
	// Allowed.
	RetryAfter time.Duration
	// Limits has the state of each limit after the call, in the order of the quota's arguments.
	Limits []State
}

// State is the state of one limit.
type State struct {
	// Name, Limit and Period are the arguments of the limit. For a [Day] or [Month], Period is the length of the
	// calendar's current period.
	Name   string
	Limit  int64
	Period time.Duration
	// Remaining is the largest cost for which the limit has room now. A call can still be refused because the quota is
	// paused, or because another call is waiting.
	Remaining int64
	// Reset is the time until the bucket of a Rate is full again. For other limits, it is the time until the usage is
	// reset.
	Reset time.Duration
	// Used is the current usage, rounded up. It can exceed the limit, or the burst of a Rate, after Settle has charged
	// more or the limit has been lowered.
	Used int64
}

// Allow charges a call if all limits have room for it now. The call costs 1 under each limit that is not named in
// costs. Allow sends one command and never waits for room. A refusal costs nothing, and is not an error. Allow doesn't
// overtake a call of Acquire that is waiting under the same limits.
//
// Errors:
//   - ErrInvalid: the name, a limit or a cost is invalid, a cost exceeds its limit or burst, or the key holds something
//     else
//   - ErrUnavailable: Redis did not reply within the command timeout
//   - ErrUncertain, together with another error: the call may have been charged
//   - ErrNotReplicated: too few replicas acknowledged the charge, which is not refunded
//   - ErrDenied, ErrClosed, or the context's error
func (q *Quota) Allow(ctx context.Context, costs ...Amount) (Decision, error) {
	if err := q.obj.ValidateAcquire(ctx, opAcquire); err != nil {
		return Decision{}, err
	}
	amounts, err := q.costsOf(costs)
	if err != nil {
		return Decision{}, err
	}
	finish := q.obj.Svc.Notify.BeginAcquire(q.subject(ctx))
	d, err := q.decide(amounts, "charge", func(call script.Call) (script.Reply, error) {
		if q.obj.Svc.Runner.RequiresReplicas {
			call = call.Replicated(isCharged)
		}
		call.Charges, call.IsNew = true, true
		return q.obj.Send(ctx, opAcquire, call)
	})
	if err == nil && !d.Allowed {
		finish("", q.exhausted(d.RetryAfter))
	} else {
		finish("", err)
	}
	return d, err
}

// Usage returns the state of every limit, and what [Quota.Allow] would decide for a call that costs 1. It blocks for one
// command, which writes nothing, so it also works while Redis is out of memory.
//
// It can return ErrInvalid, ErrUnavailable, ErrDenied, ErrClosed or the context's error.
func (q *Quota) Usage(ctx context.Context) (Decision, error) {
	if err := q.obj.ValidateOpen(ctx, opRead); err != nil {
		return Decision{}, err
	}
	return q.decide(slices.Repeat([]int64{1}, len(q.limits)), "read", func(call script.Call) (script.Reply, error) {
		return q.obj.ReadScript(ctx, opRead, time.Now().Add(q.obj.Svc.CommandTimeout), call.ReadOnly())
	})
}

// header is how many numbers precede those of the limits in a reply of allow.lua.
const header = 2

// decide runs allow.lua with send. It does so again if the server's clock is too far off for a calendar.
func (q *Quota) decide(costs []int64, mode string, send func(script.Call) (script.Reply, error)) (Decision, error) {
	for now := q.serverTime(); ; {
		args := q.appendLimits(make(script.Args, 0, 512).With(q.set(), mode), costs, now)
		reply, err := send(script.NewCall(allowScript, []string{q.obj.RedisKey()}, args))
		if err != nil {
			return Decision{}, err
		}
		fields, _ := reply.Val.([]any)
		if len(fields) != 1 && len(fields) != header+2*len(costs) {
			return Decision{}, errs.Failed(opAcquire, q.Name(), fmt.Errorf("unexpected reply from allow.lua: %v", reply.Val), true)
		}
		if now = time.UnixMicro(number(fields[0])); len(fields) > 1 {
			return q.decision(fields, now), nil
		}
		q.obj.Svc.Runner.Clocks.Observe(q.obj.RedisKey(), now.UnixMilli(), reply.SentAt, time.Now())
	}
}

func (q *Quota) decision(fields []any, now time.Time) Decision {
	d := Decision{Allowed: number(fields[1]) == 0, RetryAfter: duration(fields[1]), Limits: make([]State, len(q.limits))}
	for i, l := range q.limits {
		used, period := number(fields[header+2*i]), l.period
		if l.isCalendar() {
			starts := l.starts(now)
			period = starts[2].Sub(starts[1])
		}
		d.Limits[i] = State{l.name, l.n, period, max(l.burst-used, 0), duration(fields[header+2*i+1]), used}
	}
	return d
}

func isCharged(val any) bool {
	fields, _ := val.([]any)
	return len(fields) > header && number(fields[1]) == 0
}

func number(field any) int64 {
	n, _ := field.(int64)
	return n
}

func duration(field any) time.Duration { return time.Duration(number(field)) * time.Microsecond }
