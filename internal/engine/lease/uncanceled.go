package lease

import (
	"context"
	"errors"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/base/task"
)

// IgnoreCancel returns a context with the values and the deadline of ctx. It isn't canceled with ctx, unless a hold or
// permit from which ctx derives has ended. The caller must call stop.
func IgnoreCancel(ctx context.Context) (_ context.Context, stop context.CancelFunc) {
	result, cancelTimer := context.WithoutCancel(ctx), func() {}
	if deadline, ok := ctx.Deadline(); ok {
		result, cancelTimer = context.WithDeadline(result, deadline)
	}
	holds := holdsAround(ctx)
	if len(holds) == 0 {
		return result, cancelTimer
	}
	result, cancel := context.WithCancelCause(result)
	unwatch := context.AfterFunc(ctx, func() { cancel(awaitEnd(ctx, holds, result.Done())) })
	if cause := endOf(ctx, holds); cause != nil { // the caller must not even start its work
		cancel(cause)
	}
	return result, func() {
		unwatch()
		cancel(nil)
		cancelTimer()
	}
}

// holdsAround returns the contexts of the holds and permits from which ctx derives. It omits a hold that has ended without
// canceling ctx, because context.WithoutCancel has then separated the two.
func holdsAround(ctx context.Context) (holds []*Context) {
	for c, _ := ctx.Value(parentKey{}).(*Context); c != nil; c = c.enclosing {
		if c.Err() == nil || ctx.Err() != nil {
			holds = append(holds, c)
		}
	}
	return holds
}

// endPoll is how often awaitEnd checks its holds.
const endPoll = 10 * time.Millisecond

// awaitEnd blocks until one of the holds around the canceled ctx has ended, and returns the cause. It returns nil when done is
// closed. It polls, because the holds' contexts may be canceled already, and a second signal would cost every hold an allocation.
func awaitEnd(ctx context.Context, holds []*Context, done <-chan struct{}) error {
	for {
		delay := endPoll
		for _, c := range holds {
			delay = min(delay, max(time.Until(c.holder.ExpiresAt()), time.Millisecond))
		}
		if cause := endOf(ctx, holds); cause != nil || !task.Sleep(delay, done) {
			return cause
		}
	}
}

// endOf returns why one of the holds around ctx has ended, or nil.
func endOf(ctx context.Context, holds []*Context) error {
	if cause := context.Cause(ctx); EndedByHold(ctx) && !errors.Is(cause, errs.ErrClosed) { // Shutdown cancels a hold that goes on
		return cause
	}
	for _, c := range holds {
		if cause := c.check(); cause != nil {
			return cause
		}
	}
	return nil
}
