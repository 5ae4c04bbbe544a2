package rquota

import (
	"context"
	"fmt"
	"time"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/script"
)

var chargeScript = script.Load(lua, "state.lua", "charge.lua")

// outcome is the first element of the reply of charge.lua.
type outcome int64

const (
	refused outcome = iota
	charged
	confirmed
	postponed
)

// serverTime is a time on the server's clock, in microseconds since the Unix epoch.
type serverTime int64

// answer is the reply of charge.lua.
type answer struct {
	outcome outcome
	wait    time.Duration
	at      serverTime
	states  []any // two numbers for each limit
}

// charge runs charge.lua. reserved is the time of the reservation to confirm, or 0, and delay how late that may be.
func (q *Quota) charge(ctx context.Context, costs []int64, maxWait time.Duration, reserved serverTime, delay time.Duration) (answer, error) {
	const header = 3 // of the arguments and of the reply
	argv := append(make([]any, 0, header+5*len(costs)), maxWait.Microseconds(), int64(reserved), delay.Microseconds())
	for i, l := range q.limits {
		argv = l.appendArgs(argv, costs[i])
	}
	call := script.NewCall(chargeScript, []string{q.obj.RedisKey()}, argv...).Replicated(isCharged)
	call.Charges = true
	reply, err := q.obj.Send(ctx, opAcquire, call)
	if err != nil {
		return answer{}, err
	}
	fields, _ := reply.Val.([]any)
	if len(fields) != header+2*len(costs) {
		return answer{}, errs.Failed(opAcquire, q.Name(), fmt.Errorf("unexpected reply from charge.lua: %v", reply.Val), true)
	}
	return answer{outcome(number(fields[0])), duration(fields[1]), serverTime(number(fields[2])), fields[header:]}, nil
}

func isCharged(val any) bool {
	fields, _ := val.([]any)
	return len(fields) > 0 && outcome(number(fields[0])) == charged
}

func number(field any) int64 {
	n, _ := field.(int64)
	return n
}

func duration(field any) time.Duration { return time.Duration(number(field)) * time.Microsecond }

// exhaustedError is a NotAcquiredError with a text that suits a quota.
type exhaustedError struct{ cause *errs.NotAcquiredError }

func (q *Quota) exhausted(wait time.Duration) error {
	return exhaustedError{&errs.NotAcquiredError{Name: q.Name(), Remaining: wait, Wanted: 1}}
}

func (e exhaustedError) Error() string {
	return fmt.Sprintf("%v: quota %s has room in %v", errs.ErrNotAcquired, errs.Quote(e.cause.Name), e.cause.Remaining)
}

func (e exhaustedError) Unwrap() error { return e.cause }
