package lease

import (
	"context"
	"errors"
	"math"
	"sync/atomic"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/conn/script"
)

// IgnoreCancel returns a context with the values and the deadline of ctx. It isn't canceled with ctx, unless a hold or
// permit from which ctx derives has ended. The caller must call stop.
func IgnoreCancel(ctx context.Context) (_ context.Context, stop context.CancelFunc) {
	result, cancelTimer := withDeadlineOf(ctx, 0)
	g := guardOf(ctx)
	if len(g.holds) == 0 {
		return result, cancelTimer
	}
	result, cancel := context.WithCancelCause(result)
	unwatch := g.watch(math.MaxInt64, result.Done(), cancel)
	return result, func() {
		unwatch()
		cancel(nil)
		cancelTimer()
	}
}

// OutlastCaller returns the context for f, which must not have ended. It is like that of the hold of f, but ends GraceTime after the
// caller's context. It still ends with that hold, with a hold around it, and at Cancel; once the caller has left, up to endPoll later.
// The caller must call stop.
//
// If the context of the hold has ended or passed its deadline, f must not begin, and OutlastCaller returns that context's error.
func (f *Function) OutlastCaller() (_ context.Context, stop context.CancelFunc, err error) {
	held := f.ctx.Load()
	g := guardOf(held)
	if !isLive(held) { // after guardOf, which may then have kept a hold that is separated from it
		if held.Err() == nil {
			return nil, nil, context.DeadlineExceeded
		}
		return nil, nil, script.ContextError(held)
	}
	g.function = f
	parent, cancelTimer := withDeadlineOf(held, GraceTime)
	result := NewContext(parent, held.kind, held.name, nil, held.holder, g.ended)
	result.Hooked, result.outlastsCaller = held.Hooked, true
	unwatch := g.watch(GraceTime, result.Done(), result.End)
	return result, func() {
		unwatch()
		result.End(errs.ErrReleased)
		cancelTimer()
	}, nil
}

// withDeadlineOf returns a context that has the values of ctx, and ends only at its deadline plus extra.
func withDeadlineOf(ctx context.Context, extra time.Duration) (context.Context, context.CancelFunc) {
	if deadline, ok := ctx.Deadline(); ok {
		return context.WithDeadline(context.WithoutCancel(ctx), deadline.Add(extra))
	}
	return context.WithoutCancel(ctx), func() {}
}

// guard tells whether a context has ended because of a hold, or only because of its caller.
type guard struct {
	ctx      context.Context
	holds    []*Context // of the holds and permits from which ctx derives
	function *Function  // whose Cancel counts like the end of a hold; may be nil
	// isSeparated says for each hold whether its release has left ctx live.
	isSeparated []atomic.Bool
}

// guardOf omits a hold that has ended while ctx is live, because context.WithoutCancel has then separated the two.
func guardOf(ctx context.Context) *guard {
	g := &guard{ctx: ctx}
	for c := range Around(ctx) {
		if c.endOfHold() == nil || !isLive(ctx) {
			g.holds = append(g.holds, c)
		}
		if c.outlastsCaller { // its own guard has the other holds
			break
		}
	}
	g.isSeparated = make([]atomic.Bool, len(g.holds))
	return g
}

// isLive reports whether ctx has neither ended nor passed its deadline. The timer of a deadline can run late.
func isLive(ctx context.Context) bool {
	deadline, ok := ctx.Deadline()
	return ctx.Err() == nil && (!ok || time.Now().Before(deadline))
}

// watch calls cancel when a hold has ended, or once ctx has been canceled for the given time. It ends when done is closed.
func (g *guard) watch(patience time.Duration, done <-chan struct{}, cancel context.CancelCauseFunc) (unwatch func()) {
	if cause := g.ended(); cause != nil { // the caller must not even start its work
		cancel(cause)
	}
	stops := []func() bool{context.AfterFunc(g.ctx, func() {
		if errors.Is(g.ctx.Err(), context.DeadlineExceeded) { // the result has a deadline of its own
			patience = math.MaxInt64
		}
		cancel(g.awaitEnd(patience, done))
	})}
	for i, c := range g.holds {
		if c != g.ctx { // if this runs late, the hold still counts
			stops = append(stops, context.AfterFunc(c.Context, func() {
				g.isSeparated[i].Store(errors.Is(context.Cause(c.Context), errs.ErrReleased) && isLive(g.ctx))
			}))
		}
	}
	return func() {
		for _, stop := range stops {
			stop()
		}
	}
}

// endPoll is how often awaitEnd checks its holds. Thousands of functions poll at once if their service hangs and their callers leave.
const endPoll = 100 * time.Millisecond

// awaitEnd blocks until one of the holds has ended or patience has passed, and returns the cause. It returns nil when done is
// closed. It polls, because the holds' contexts may be canceled already, and a second signal would cost every hold an allocation.
func (g *guard) awaitEnd(patience time.Duration, done <-chan struct{}) error {
	for began := time.Now(); time.Since(began) < patience; {
		if cause := g.ended(); cause != nil {
			return cause
		}
		delay := min(endPoll, patience-time.Since(began))
		for i, c := range g.holds {
			if !g.isSeparated[i].Load() {
				delay = min(delay, max(time.Until(c.holder.ExpiresAt()), time.Millisecond))
			}
		}
		if !task.Sleep(delay, done) {
			return nil
		}
	}
	return context.Cause(g.ctx)
}

// ended returns why one of the holds has ended, or nil.
func (g *guard) ended() error {
	if g.ctx.Err() == nil {
		return nil
	}
	if g.function != nil && g.function.isCanceled.Load() {
		return errs.ErrClosed
	}
	followsRelease := errors.Is(context.Cause(g.ctx), errs.ErrReleased) // IgnoreCancel passes a release on only after a moment
	for i, c := range g.holds {
		if cause := c.endOfHold(); cause != nil && (followsRelease || !g.isSeparated[i].Load()) {
			return cause
		}
	}
	return nil
}

// endOfHold returns why the hold of c has ended, or nil. A release cancels c just before it ends the hold. But Shutdown cancels c
// while the hold goes on, and so does the caller's context, whatever its cause says.
func (c *Context) endOfHold() error {
	cause := context.Cause(c.Context)
	if errors.Is(cause, errs.ErrReleased) && context.Cause(c.parent) == nil && !c.outlastsCaller {
		return cause
	}
	return c.check()
}
