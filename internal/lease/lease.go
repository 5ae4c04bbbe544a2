// Package lease has what the leases of locks and permits share: their bounds, the margin, the
// script that renews them, and the context that ends with one.
package lease

import (
	"context"
	"errors"
	"time"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/owner"
	"github.com/holdfast-go/holdfast/internal/script"
)

// Max is the longest lease and wait: a century. It stays below 2^53 ms, which
// a Lua number holds exactly.
const Max = 100 * 365 * 24 * time.Hour

// Round makes whole milliseconds of d, as Redis counts them: up, so that a
// positive lease never becomes none, and at most Max.
func Round(d time.Duration) time.Duration {
	return (min(d, Max) + time.Millisecond - 1).Truncate(time.Millisecond)
}

// Check refuses a time that is zero or negative, and one so short that a unit is missing: 30 is
// 30 ns.
func Check(d time.Duration, what string) error {
	switch {
	case d <= 0:
		return errs.Invalid("%s %v is not positive: pass a positive duration or omit the option", what, d)
	case d < time.Millisecond:
		return errs.Invalid("%s %v is less than a millisecond: is a unit missing, as in 30*time.Second?", what, d)
	}
	return nil
}

// Margin is how long before the server may let the key go we stop trusting it:
// 1 % of the lease, at least 10 ms or a quarter of it. A timer that is due at
// the very moment of expiry is late in 1 of 100 trials on an idle machine.
func Margin(d time.Duration) time.Duration {
	return max(d/100, min(10*time.Millisecond, d/4))
}

// Renewal is a way of renewing. Leases with the same one share script calls.
type Renewal struct {
	// Call makes the request that gives each of keys a lease of d if its field
	// is still there. It answers 1 or 0 for each.
	Call func(keys, fields []string, d time.Duration) script.Call
}

// RenewBy makes the renewal of leases whose script takes the lease in ms, and then the fields.
func RenewBy(s *script.Script) *Renewal {
	return &Renewal{Call: func(keys, fields []string, d time.Duration) script.Call {
		argv := []any{d.Milliseconds()}
		for _, f := range fields {
			argv = append(argv, f)
		}
		return script.NewCall(s, keys, argv...)
	}}
}

// Context is what work under a hold or a permit is given: the caller's context, which also ends
// with the lease.
type Context struct {
	context.Context                 //nolint:containedctx // it is a context
	parent          context.Context //nolint:containedctx // from which it derives
	what            string          // for String
	scope           *owner.Scope
	holder          any
	check           func() error
	// End ends it.
	End context.CancelCauseFunc
}

// HolderKey is the key under which such a context has who was given to NewContext.
type HolderKey struct{}

// NewContext derives a Context from the caller's. look returns why the hold is over, or nil. What locks with it
// comes from place; nil: from where the caller does. holder is the hold or permit.
func NewContext(parent context.Context, what string, scope *owner.Scope, holder any, check func() error) *Context {
	inner, end := context.WithCancelCause(parent)
	return &Context{inner, parent, what, scope, holder, check, end}
}

// Err looks at the clocks: after a stop of the process a timer is late, but the first
// look here is right. It looks at the holds around this one, too.
func (c *Context) Err() error {
	if err := c.Context.Err(); err != nil {
		return err
	}
	if around, ok := c.parent.Value(parentKey{}).(*Context); ok {
		_ = around.Err() // ends this one, too, if it finds itself over
	}
	if why := c.check(); why != nil {
		c.End(why)
	}
	return c.Context.Err()
}

// EndedByHold reports whether ctx ended because a hold or permit from which it derives was released or lost.
func EndedByHold(ctx context.Context) bool {
	cause := context.Cause(ctx)
	return errors.Is(cause, errs.ErrReleased) || errors.Is(cause, errs.ErrLost)
}

// IgnoreHoldEnd returns a context for releasing a hold with that hold's own context. It ends when ctx does, unless
// EndedByHold: then the context outside that hold takes the place of ctx. The caller must call stop.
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
	if around, ok := ctx.Value(parentKey{}).(*Context); ok {
		return around.parent
	}
	return context.Background()
}

// parentKey is the key under which a Context has itself.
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

func (c *Context) String() string { return "holdfast." + c.what }
