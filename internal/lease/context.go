package lease

import (
	"context"
	"errors"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/owner"
)

// Context is the context of a hold or permit. It derives from the caller's context, and is also canceled when
// the hold ends.
type Context struct {
	context.Context                 //nolint:containedctx // it is a context
	parent          context.Context //nolint:containedctx // from which it derives
	name            string          // for String
	scope           *owner.Scope
	holder          any
	check           func() error
	// End cancels the context.
	End context.CancelCauseFunc
}

// HolderKey is the context key of the holder that was passed to NewContext. It is set only if there is a scope.
type HolderKey struct{}

// NewContext derives a Context from parent. holder is the hold or permit, and check returns why it has ended,
// or nil. scope is the scope of calls that use the context. If it is nil, they have the scope of parent.
func NewContext(parent context.Context, name string, scope *owner.Scope, holder any, check func() error) *Context {
	inner, end := context.WithCancelCause(parent)
	return &Context{
		Context: inner,
		parent:  parent,
		name:    name,
		scope:   scope,
		holder:  holder,
		check:   check,
		End:     end,
	}
}

// Err checks this hold's lease and those of the enclosing holds against the clock. Timers fire late after the
// process was suspended, but the first call of Err is already correct.
func (c *Context) Err() error {
	if err := c.Context.Err(); err != nil {
		return err
	}
	if enclosing, ok := c.parent.Value(parentKey{}).(*Context); ok {
		_ = enclosing.Err() // if the enclosing hold has ended, this cancels c too
	}
	if cause := c.check(); cause != nil {
		c.End(cause)
	}
	return c.Context.Err()
}

// EndedByHold reports whether ctx ended because a hold or permit from which it derives was released or lost.
func EndedByHold(ctx context.Context) bool {
	cause := context.Cause(ctx)
	return errors.Is(cause, errs.ErrReleased) || errors.Is(cause, errs.ErrLost)
}

// IgnoreHoldEnd returns a context for releasing a hold with that hold's own context. The result is canceled when
// ctx is, unless EndedByHold(ctx): then it follows Outside(ctx) instead. The caller must call stop.
func IgnoreHoldEnd(ctx context.Context) (_ context.Context, stop context.CancelFunc) {
	result, cancel := context.WithCancelCause(context.WithoutCancel(ctx))
	var watch func(context.Context)
	watch = func(ctx context.Context) {
		unwatch := context.AfterFunc(ctx, func() {
			if EndedByHold(ctx) {
				watch(Outside(ctx))
			} else if !errors.Is(ctx.Err(), context.DeadlineExceeded) { // the result has that deadline too
				cancel(context.Cause(ctx))
			}
		})
		context.AfterFunc(result, func() { unwatch() })
	}
	watch(ctx)
	deadline, ok := ctx.Deadline()
	if !ok {
		return result, func() { cancel(nil) }
	}
	timed, cancelTimed := context.WithDeadline(result, deadline)
	return timed, func() {
		cancelTimed()
		cancel(nil)
	}
}

// Outside returns the context with which the innermost hold or permit around ctx was acquired. It returns
// context.Background if there is none.
func Outside(ctx context.Context) context.Context {
	if enclosing, ok := ctx.Value(parentKey{}).(*Context); ok {
		return enclosing.parent
	}
	return context.Background()
}

// parentKey is the context key under which a Context returns itself.
type parentKey struct{}

// Value implements context.Context.
func (c *Context) Value(key any) any {
	switch {
	case c.scope != nil && key == (owner.ContextKey{}):
		return c.scope
	case c.scope != nil && key == (HolderKey{}):
		return c.holder
	case key == (parentKey{}):
		return c
	}
	return c.Context.Value(key)
}

func (c *Context) String() string { return "holdfast." + c.name }
