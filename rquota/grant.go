package rquota

import (
	"context"
	"slices"
	"sync"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/numbered"
	"github.com/holdfast-go/holdfast/internal/script"
)

var settleScript = numbered.NewScript("settle.lua", script.Read(lua, "state.lua", "settle.lua"), "")

// Grant is a call that [Quota.Acquire] has charged. It needs no release. Its methods are safe for concurrent use.
type Grant struct {
	quota *Quota
	at    serverTime

	mu    sync.Mutex
	costs []int64 // what has been charged so far, by limit
}

// Settle sets what the call has really cost, and refunds or charges the difference. A limit that costs doesn't name
// stays as it is. A further Settle corrects the last one, so repeating it is harmless.
//
// A refund fills a [Rate] at most to its burst, as of the last reservation. A [Window] gets it only if it is the window
// that was charged, and no later one is reserved. An extra charge may exceed the limit, and delays the calls that
// haven't reserved yet.
//
// Settle blocks for one command. It is sent even if ctx has ended, and continues in the background until the client
// is closed.
//
// Errors:
//   - ErrInvalid: a cost is invalid, the key holds something else, or Acquire didn't return this grant
//   - ErrUncertain: no reply arrived, and the command may have run or may still run. If Settle is repeated, it may
//     charge twice, but never refunds twice.
//   - ErrUnavailable, ErrDenied, ErrClosed, or the context's error
func (g *Grant) Settle(ctx context.Context, costs ...Amount) error {
	if g == nil || g.quota == nil {
		return errs.Invalid("Settle needs a grant that Acquire has returned without an error")
	}
	changes, err := g.replaceCosts(costs)
	if err != nil {
		return err
	}
	args := []any{int64(g.at)}
	for i, change := range changes {
		if change != 0 {
			args = g.quota.limits[i].appendArgs(args, change)
		}
	}
	if len(args) == 1 {
		return nil
	}
	obj := *g.quota.obj // few quotas are settled, so only this copy gets the operations
	obj.SetOperations(settleScript, badValueText)
	reply, err := obj.Mutate(ctx, opSettle, numbered.Operation{
		Verb: "settle", Args: args, OnCancel: numbered.Deliver,
		OnLateResult: func(late numbered.Reply) {
			if late.Err != nil {
				g.undo(changes, late.MaybeRan)
			}
		},
	})
	if err != nil && !reply.Canceled { // otherwise it is still being sent
		g.undo(changes, reply.MaybeRan)
	}
	return err
}

// replaceCosts records new costs, and returns how each has changed.
func (g *Grant) replaceCosts(amounts []Amount) (changes []int64, err error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	changes = slices.Clone(g.costs)
	if err := g.quota.setCosts(opSettle, changes, amounts); err != nil {
		return nil, err
	}
	for i, cost := range changes {
		g.costs[i], changes[i] = cost, cost-g.costs[i]
	}
	return changes, nil
}

// undo takes back changes that Redis hasn't confirmed. A refund that may have run stays, so that no later Settle can
// refund more than was charged.
func (g *Grant) undo(changes []int64, maybeRan bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for i, change := range changes {
		if change > 0 || !maybeRan {
			g.costs[i] -= change
		}
	}
}
