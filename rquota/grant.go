package rquota

import (
	"context"
	"slices"
	"sync"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/engine/numbered"
)

// Grant is a call that [Quota.Acquire] has charged. It needs no release. Its methods are safe for concurrent use.
type Grant struct {
	quota *Quota

	mu      sync.Mutex
	charges []*charge // those of Acquire, and then the extra ones
}

// charge is an amount that one command has charged to one limit, less its refunds.
type charge struct {
	limit  int // its index
	amount int64
	mark
}

// mark is the epoch, the count and the time of a limit after a charge; see state.lua. Redis needs it for a refund.
type mark struct{ epoch, count, at int64 }

// markLen is how many numbers a mark has in a reply.
const markLen = 3

// markAt returns the mark with an index.
func markAt(numbers []int64, i int) mark {
	return mark{numbers[markLen*i], numbers[markLen*i+1], numbers[markLen*i+2]}
}

// correction is a change to a charge.
type correction struct {
	charge *charge
	change int64
	mark   // of the charge, when the correction was made
}

// Settle sets the actual cost of the call, and refunds or charges the difference. The charge to a limit that is not
// named in costs stays unchanged. Settle can be called again to correct the cost. After a successful Settle, a second
// call with the same costs does nothing. After ErrUncertain, a second call may charge the difference twice.
//
// Settle soon after the call. While other calls use the bucket of a [Rate], a refund shrinks by up to the number of
// tokens added since the call. A [Window], [Day] or [Month] grants a refund only during the period that was charged. An
// extra charge may take the usage above the limit, which delays later calls.
//
// Settle blocks for one command. The command is sent even if ctx is already done. If no reply arrives in time, it is
// retried in the background. It is dropped if Redis denies a retry, or if the client is closed first. It is also
// dropped if an attempt may have reached Redis, and no reply follows within ten minutes. The client then [logs]
// "a release may not have reached Redis".
//
// Errors:
//   - ErrInvalid: a cost is invalid, the key holds something else, or Acquire didn't return this grant
//   - ErrUncertain: no reply arrived, and the command may have run or may still run. If Settle is repeated, it may
//     charge twice, but never refunds twice.
//   - ErrUnavailable, ErrDenied, ErrClosed, or the context's error
//
// [logs]: https://github.com/holdfast-go/holdfast/blob/main/docs/logs.md#other-errors
func (g *Grant) Settle(ctx context.Context, costs ...Amount) error {
	if g == nil || g.quota == nil {
		return errs.Invalid("Settle needs a grant that Acquire has returned without an error")
	}
	for {
		corrections, err := g.replaceCosts(costs)
		if err != nil || len(corrections) == 0 {
			return err
		}
		op := g.quota.correctOp(corrections)
		op.OnLateResult = func(late numbered.Reply) { g.record(corrections, late) }
		reply, err := g.quota.withOperations().Mutate(ctx, opSettle, op)
		if !reply.Canceled { // otherwise it is still being sent
			g.record(corrections, reply)
		}
		if err != nil || reply.N != codeRetry {
			return err
		}
	}
}

// replaceCosts records new costs, and returns the corrections that Redis needs. A refund takes back the latest charges first.
func (g *Grant) replaceCosts(amounts []Amount) (corrections []correction, err error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	charged := make([]int64, len(g.quota.limits))
	for _, c := range g.charges {
		charged[c.limit] += c.amount
	}
	costs := slices.Clone(charged)
	if err := g.quota.setCosts(opSettle, costs, amounts); err != nil {
		return nil, err
	}
	for _, c := range slices.Backward(g.charges) {
		change := max(costs[c.limit]-charged[c.limit], -max(c.amount, 0))
		if change > 0 { // until the reply arrives, the earlier mark errs toward no refund
			c = &charge{limit: c.limit, mark: c.mark}
			g.charges = append(g.charges, c)
		}
		if change != 0 {
			c.amount, charged[c.limit] = c.amount+change, charged[c.limit]+change
			corrections = append(corrections, correction{c, change, c.mark})
		}
	}
	return corrections, nil
}

// record stores the marks of extra charges, or takes back corrections that Redis hasn't confirmed. A refund that may have
// run stays, so that no later Settle can refund more than was charged.
func (g *Grant) record(corrections []correction, reply numbered.Reply) {
	g.mu.Lock()
	defer g.mu.Unlock()
	marks := parseNumbers(reply.Detail)
	for i, c := range corrections {
		switch hasRun := len(marks) == markLen*len(corrections); {
		case hasRun && c.change > 0:
			c.charge.mark = markAt(marks, i)
		case !hasRun && (c.change > 0 || !reply.MaybeRan):
			c.charge.amount -= c.change
		}
	}
}

// correctOp returns the operation correct of correct.lua.
func (q *Quota) correctOp(corrections []correction) numbered.Operation {
	op, now := numbered.Operation{Verb: "correct", OnCancel: numbered.Deliver}, q.serverTime()
	for _, c := range corrections {
		op.Args = op.Args.With(c.epoch, c.count, c.at, q.limits[c.charge.limit].argument(c.change, now))
	}
	return q.passOn(op)
}
