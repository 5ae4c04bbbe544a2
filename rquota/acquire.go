package rquota

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/engine/hold"
	"github.com/holdfast-go/holdfast/internal/engine/numbered"
	"github.com/holdfast-go/holdfast/internal/engine/object"
	"github.com/holdfast-go/holdfast/internal/engine/wait"
)

const (
	// minLead covers the timers of a busy machine. maxLead keeps a stall, which inflates the round trip, from charging far ahead.
	minLead, maxLead = 10 * time.Millisecond, 2 * time.Second
	// jitter covers the scheduling delays of a busy machine.
	jitter = 100 * time.Millisecond
	// maxStale is how many stale grants in a row are rejected; every reply of a much slower server can look stale.
	maxStale = 3
	// whole is the size of a call that needs all of a limit, as in acquire.lua.
	whole = 1_000_000
	// codeRetry is the reply of an operation that decided nothing.
	codeRetry = 2
)

// Acquire blocks until all limits have room for a call, and charges it. The call costs 1 under each limit that is not
// named in costs. The callers of one client are served in order, and clients take turns. A client with a longer round
// trip to Redis gets longer turns. Acquire keeps retrying while Redis is unavailable.
//
// Waiting costs nothing: a call is charged only when it may proceed. Acquire fails at once if the limits won't have
// room before the deadline of ctx, either for this call or for the waiter that blocks it. In the last quarter of its
// time until the deadline, a call is passed over in favor of other waiters.
//
// Errors:
//   - ErrNotAcquired, together with context.DeadlineExceeded: the call can't be served before the deadline. The
//     *NotAcquiredError has the time until there is room.
//   - ErrUnavailable, together with the context's error: Redis did not reply before ctx ended
//   - ErrNotReplicated: unlike with Allow, the charge is refunded, under the rules of [Grant.Settle]
//   - the other errors of [Quota.Allow]
func (q *Quota) Acquire(ctx context.Context, costs ...Amount) (*Grant, error) {
	if err := q.obj.ValidateAcquire(ctx, opAcquire); err != nil {
		return nil, err
	}
	amounts, err := q.costsOf(costs)
	if err != nil {
		return nil, err
	}
	finish := q.obj.Svc.Notify.BeginAcquire(q.subject(ctx))
	grant, err := q.await(ctx, amounts, object.Caller{Kind: kind, Role: hold.Standing, Site: hold.CallSiteAt(1)})
	if busy, ok := errors.AsType[*errs.NotAcquiredError](err); ok {
		err = fmt.Errorf("%w, which is too late (%w)", q.exhausted(busy.Remaining), context.DeadlineExceeded)
	}
	finish("", err)
	return grant, err
}

// await queues a call until it is charged, and then sleeps until the time for which it was.
func (q *Quota) await(ctx context.Context, costs []int64, caller object.Caller) (*Grant, error) {
	svc := q.obj.Svc
	svc.Drain.BeginRequest() // Shutdown waits for the refund
	defer svc.Drain.EndRequest()
	charged, err := q.withOperations().Acquire(ctx, caller, wait.Request{
		What: opAcquire, Key: q.obj.RedisKey(), Variant: q.describe(), Order: wait.Strict, Clients: q.clients(),
		Wanted: q.sizeOf(costs), Args: fmt.Sprint(costs), Blocking: true, IsCharge: true,
		Acquirer: &acquirer{quota: q, costs: costs},
	})
	if err != nil {
		return nil, err
	}
	passesIn, charges := parseAnswer(charged.Detail).grant(charged.Index, costs)
	grant := &Grant{quota: q, charges: charges}
	if err = q.sleep(ctx, passesIn); err != nil {
		refund := make([]Amount, len(q.limits))
		for i, l := range q.limits {
			refund[i] = Cost(l.name, 0)
		}
		if refundErr := grant.Settle(ctx, refund...); !errors.Is(refundErr, errs.ErrUncertain) { // otherwise it continues
			err = errors.Join(err, refundErr)
		}
		return nil, err
	}
	return grant, nil
}

// sleep blocks for d, or until ctx ends or the client is closed. It fails at once if ctx would end first.
func (q *Quota) sleep(ctx context.Context, d time.Duration) error {
	if d <= 0 {
		return nil
	}
	if deadline, ok := ctx.Deadline(); ok && time.Until(deadline) <= d {
		return q.exhausted(d)
	}
	if q.obj.Svc.Waits.Block(ctx, nil, time.After(d)) {
		return nil
	}
	return q.obj.Svc.Waits.CheckCanceled(ctx, q.Name())
}

// sizeOf returns the size of a call in the queue of clients: its largest share of a limit.
func (q *Quota) sizeOf(costs []int64) int64 {
	size := 1.0
	for i, l := range q.limits {
		size = max(size, math.Ceil(whole*(float64(costs[i])/float64(l.burst))))
	}
	return int64(size)
}

// lead returns how far ahead a call may be charged. Without that, a small bucket would overflow while the next waiter
// is notified and its command travels.
func (q *Quota) lead() time.Duration { return min(minLead+3*q.obj.Svc.Runner.RoundTrip(), maxLead) }

// maxDelay returns how long the reply to a charge may take. After a slower one the call is charged again, so that the
// callers of a stalled network don't all pass at once. It grows with the time that the limits take to refill, so that a
// brief stall doesn't cost an hour.
func (q *Quota) maxDelay() time.Duration {
	refill := maxPeriod
	for _, l := range q.limits {
		refill = min(refill, time.Duration(float64(l.period)*min(float64(l.burst)/float64(l.n), 1)))
	}
	return jitter + q.obj.Svc.Runner.ReplyTime() + refill/100
}

// acquirer implements wait.Acquirer with acquire.lua.
type acquirer struct {
	quota    *Quota
	costs    []int64
	maxDelay time.Duration // as of the last attempt; its own reply would inflate that
	stale    int           // how many replies in a row were too slow
}

func (q *acquirer) Acquire(a *wait.Attempt) numbered.Operation {
	quota := q.quota
	q.maxDelay = quota.maxDelay()
	noteLife := min(quota.obj.Svc.Waits.Poll, maxPeriod) + jitter
	args := script.ArgsOf(quota.set(), quota.lead().Microseconds(), a.Wanted, a.Count, a.Follows, noteLife.Microseconds())
	return numbered.Operation{Verb: "acquire", Args: quota.appendLimits(args, q.costs, quota.serverTime())}
}

func (q *acquirer) Decode(a *wait.Attempt, reply numbered.Reply) wait.Result {
	if reply.N == codeRetry {
		return wait.Result{Retry: true}
	}
	answer := parseAnswer(a.Detail)
	granted := answer.granted()
	if granted > 0 && q.stale < maxStale && time.Since(reply.SentAt) > q.maxDelay {
		q.stale++
		return wait.Result{Retry: true, Unusable: granted}
	}
	q.stale = 0
	if answer.due < 0 {
		return wait.Result{Granted: granted, Busy: wait.Outcome{TTL: -1, LeftToOthers: true}}
	}
	// It asks a third of the lead early. The rest of the lead then has room for the next clients, whom it offers that.
	busy := wait.Outcome{TTL: max(answer.due-(q.quota.lead()/3).Truncate(time.Microsecond), 0)}
	return wait.Result{Granted: granted, Retry: answer.due == 0, Busy: busy, Enough: answer.due}
}

// Undo refunds consecutive grants as one charge, because a rate keeps whatever was charged after the one that is refunded.
func (q *acquirer) Undo(a *wait.Attempt, from, to int) numbered.Operation {
	answer := parseAnswer(a.Detail)
	var refunds []correction
	latest := make([]*charge, len(q.costs))
	for i := min(to, answer.granted()) - 1; i >= from; i-- {
		_, charges := answer.grant(i, q.costs)
		for limit, c := range charges {
			if latest[limit] == nil || latest[limit].epoch != c.epoch {
				latest[limit], refunds = c, append(refunds, correction{charge: c})
			} else {
				latest[limit].amount, latest[limit].at = latest[limit].amount+c.amount, c.at
			}
		}
	}
	for i, r := range refunds {
		refunds[i].change, refunds[i].mark = -r.charge.amount, r.charge.mark
	}
	return q.quota.correctOp(refunds)
}

// answer is the details of a reply of acquire.lua, whose header describes them.
type answer struct {
	due    time.Duration
	groups [][]int64
}

func parseAnswer(detail string) (a answer) {
	for i, part := range strings.Split(detail, ";") {
		if numbers := parseNumbers(part); i == 0 {
			a.due = time.Duration(numbers[0]) * time.Microsecond
		} else {
			a.groups = append(a.groups, numbers)
		}
	}
	return a
}

// parseNumbers parses integers that a script has formatted, with commas between them.
func parseNumbers(text string) (numbers []int64) {
	for field := range strings.SplitSeq(text, ",") {
		n, _ := strconv.ParseInt(field, 10, 64) // an empty field is 0
		numbers = append(numbers, n)
	}
	return numbers
}

func (a answer) granted() (calls int) {
	for _, group := range a.groups {
		calls += int(group[0])
	}
	return calls
}

// grant returns when the call with an index passes, and its charge to each limit.
func (a answer) grant(index int, costs []int64) (passesIn time.Duration, charges []*charge) {
	later := int64(-index - 1) // calls in its group
	for _, group := range a.groups {
		if later += group[0]; later < 0 {
			continue
		}
		for i, cost := range costs {
			c := &charge{limit: i, amount: cost, mark: markAt(group[2:], i)}
			c.count -= later * cost
			charges = append(charges, c)
		}
		return time.Duration(group[1]) * time.Microsecond, charges
	}
	return 0, nil
}

// exhaustedError is a NotAcquiredError with a text that suits a quota.
type exhaustedError struct{ cause *errs.NotAcquiredError }

func (q *Quota) exhausted(wait time.Duration) error {
	return exhaustedError{&errs.NotAcquiredError{Name: q.Name(), Remaining: wait, Wanted: 1}}
}

func (e exhaustedError) Error() string {
	if e.cause.Remaining <= 0 {
		return fmt.Sprintf("%v: quota %s has room only after other waiters", errs.ErrNotAcquired, errs.Quote(e.cause.Name))
	}
	return fmt.Sprintf("%v: quota %s has room in %v", errs.ErrNotAcquired, errs.Quote(e.cause.Name), e.cause.Remaining)
}

func (e exhaustedError) Unwrap() error { return e.cause }
