package rquota

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/hold"
	"github.com/holdfast-go/holdfast/internal/object"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/internal/task"
)

const (
	// deadlineMargin is how long before its deadline a call must be due, in addition to a few round trips.
	deadlineMargin = 10 * time.Millisecond
	// jitter covers the scheduling delays of a busy machine.
	jitter = 100 * time.Millisecond
)

// Acquire blocks until all limits have room for a call, and charges it. A limit that costs doesn't name costs 1.
// Waiters are served in order, across all clients. Acquire keeps retrying while Redis is unavailable.
//
// A call that can't be served before the deadline of ctx fails at once, and costs nothing. Under overload the others
// are served just before theirs, so give the work that follows a later deadline. A large cost takes longer to refill, so
// it needs a longer deadline than the small ones that fill the queue. If ctx is canceled during the wait, the call stays
// charged.
//
// Errors:
//   - ErrNotAcquired, together with context.DeadlineExceeded: the wait would outlast the deadline. The
//     *NotAcquiredError has the time until there is room.
//   - ErrUnavailable, together with the context's error: Redis did not reply before ctx ended
//   - the other errors of [Quota.Allow]
func (q *Quota) Acquire(ctx context.Context, costs ...Amount) (*Grant, error) {
	if err := q.obj.ValidateOpen(ctx, opAcquire); err != nil {
		return nil, err
	}
	amounts, err := q.costsOf(costs)
	if err != nil {
		return nil, err
	}
	finish := q.obj.Svc.BeginAcquire(q.subject(ctx))
	endWait := q.obj.BeginWait(ctx, object.Caller{Kind: kind, Role: hold.Standing, Site: hold.CallSiteAt(1)}, true)
	at, err := q.await(ctx, amounts)
	endWait()
	finish("", err)
	if err != nil {
		return nil, err
	}
	return &Grant{quota: q, at: at, costs: amounts}, nil
}

// await returns the time at which the call was charged, once that has come.
func (q *Quota) await(ctx context.Context, costs []int64) (serverTime, error) {
	var reserved serverTime
	delay := q.maxDelay()
	for {
		if task.IsClosed(q.obj.Svc.Waits.Closed) {
			return 0, q.closed()
		}
		sentAt := time.Now()
		a, err := q.charge(ctx, costs, q.maxWait(ctx), reserved, delay)
		took := time.Since(sentAt)
		switch {
		case script.Temporary(err) && !errors.Is(err, errs.ErrNotReplicated) && ctx.Err() == nil:
			continue // charge has retried for the command timeout
		case err != nil:
			return 0, err
		case a.outcome == refused:
			return 0, fmt.Errorf("%w, which is too late (%w)", q.exhausted(a.wait), context.DeadlineExceeded)
		case a.outcome == postponed:
			reserved = 0
		case a.wait <= took && took <= delay: // due within a round trip, and the reply isn't stale
			return a.at, q.sleep(ctx, a.wait)
		default:
			reserved = a.at
		}
		// The next command should arrive at its time, not a round trip later, when the window may have ended.
		if err := q.sleep(ctx, a.wait-took); err != nil {
			return 0, err
		}
		delay = min(q.maxDelay(), 2*delay) // the replies that end a stall inflate the estimate of the round trip
	}
}

// sleep blocks for d, or until ctx ends or the client is closed.
func (q *Quota) sleep(ctx context.Context, d time.Duration) error {
	if d <= 0 {
		return nil
	}
	select {
	case <-time.After(d):
		return nil
	case <-q.obj.Svc.Waits.Closed:
		return q.closed()
	case <-ctx.Done():
		return q.obj.Svc.CanceledError(ctx, opAcquire, q.Name(), nil)
	}
}

func (q *Quota) closed() error {
	return fmt.Errorf("%w: %s %s", errs.ErrClosed, opAcquire, errs.Quote(q.Name()))
}

// maxDelay returns how late a reservation may be confirmed, and how long the reply may take. Later ones are made again,
// so that the waiters of a stalled process or network don't all pass at once. It grows with the time that the limits
// take to refill, so that a brief stall doesn't cost an hour.
func (q *Quota) maxDelay() time.Duration {
	refill := maxPeriod
	for _, l := range q.limits {
		refill = min(refill, time.Duration(float64(l.period)*min(float64(l.burst)/float64(l.n), 1)))
	}
	return jitter + q.obj.Svc.Runner.ReplyTime() + refill/100
}

// maxWait returns how far ahead a call may reserve, so that it can still confirm before its deadline.
func (q *Quota) maxWait(ctx context.Context) time.Duration {
	deadline, ok := ctx.Deadline()
	if !ok {
		return math.MaxInt64
	}
	return max(time.Until(deadline)-deadlineMargin-q.obj.Svc.Runner.ReplyTime(), 0)
}
