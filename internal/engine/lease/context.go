package lease

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"sync/atomic"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/engine/owner"
)

// Context is the context of a hold or permit. It derives from the caller's context, and is also canceled when
// the hold ends. Its methods take constant time, however many holds enclose it, except for a HolderOfKey.
type Context struct {
	context.Context
	parent         context.Context // from which it derives
	values         context.Context // the nearest ancestor that can have other values
	enclosing      *Context        // the nearest one among its ancestors, or nil
	kind, name     string          // for String
	deadline       time.Time       // of parent
	hasDeadline    bool
	scope          *owner.Scope // of the calls that use it
	scopeHolder    any          // the value for HolderKey
	holder         Holder
	check          func() error
	firstExpiry    atomic.Pointer[expiry]   // of its own and all enclosing leases; nil until Err needs it
	function       atomic.Pointer[Function] // the innermost one that runs with it or an ancestor; may be nil
	outlastsCaller bool                     // see Function.OutlastCaller
	// Hooked reports that hooks may have added values to parent. Set it before the context is shared.
	Hooked bool
	// End cancels the context.
	End context.CancelCauseFunc
}

// Holder is the hold or permit of a Context.
type Holder interface {
	// ExpiresAt returns when its lease expires, or the zero time if it has ended. The time must never move backward,
	// unless the holder is also a SharedHolder.
	ExpiresAt() time.Time
	// HoldIDs returns its result of hold.NewID, or those of its members.
	HoldIDs() []uint64
}

// SharedHolder is a Holder that relies on several leases, and whose expiry moves backward if it loses one.
type SharedHolder interface {
	// FirstExpiry returns a time before which ExpiresAt can't fall while the hold lasts.
	FirstExpiry() time.Time
}

// HolderKey is the context key of the holder that was passed to NewContext. It is set only if there is a scope.
type HolderKey struct{}

// HolderOfKey is like HolderKey, for the innermost holder that has the given name.
type HolderOfKey string

// NewContext derives a Context from parent. check returns why holder has ended, or nil. scope is the scope of calls
// that use the context, from owner.NewScope. If it is nil, they have the scope of parent.
func NewContext(parent context.Context, kind, name string, scope *owner.Scope, holder Holder, check func() error) *Context {
	c := &Context{parent: parent, kind: kind, name: name, scope: scope, scopeHolder: holder, holder: holder, check: check}
	c.Context, c.End = context.WithCancelCause(parent)
	c.deadline, c.hasDeadline = parent.Deadline()
	c.enclosing = innermost(parent)
	if c.enclosing != nil {
		c.function.Store(c.enclosing.function.Load())
	}
	c.values = owner.Unwrap(parent)
	if direct, ok := c.values.(*Context); ok {
		c.values = direct.values
	}
	if scope == nil {
		c.scope, c.scopeHolder = owner.ScopeOf(parent), parent.Value(HolderKey{})
	}
	return c
}

// innermost returns the context of the innermost hold or permit from which ctx derives, or nil.
func innermost(ctx context.Context) *Context {
	c, _ := ctx.Value(parentKey{}).(*Context)
	return c
}

// Around yields the contexts of the holds and permits from which ctx derives, the innermost first. They may have ended.
func Around(ctx context.Context) iter.Seq[*Context] { return innermost(ctx).outward }

func (c *Context) outward(yield func(*Context) bool) {
	for ; c != nil && yield(c); c = c.enclosing {
	}
}

// HoldIDs returns those of the holder.
func (c *Context) HoldIDs() []uint64 { return c.holder.HoldIDs() }

// Deadline implements context.Context.
func (c *Context) Deadline() (time.Time, bool) { return c.deadline, c.hasDeadline }

// checkedLevels is how many of the innermost holds Err asks whether they have ended.
const checkedLevels = 16

// Err checks this hold's lease and those of all enclosing holds against the clock. Timers fire late after the
// process was suspended, but the first call of Err is already correct.
//
// It also notices that one of the nearest holds was released or lost, just before the goroutine that ended that hold
// cancels its context. For holds beyond checkedLevels it relies on that cancellation.
func (c *Context) Err() error {
	if err := c.Context.Err(); err != nil {
		return err
	}
	c.checkHolds(checkedLevels)
	return c.Context.Err()
}

// checkHolds cancels the contexts of ended holds among the innermost levels, and of expired holds beyond them.
func (c *Context) checkHolds(levels int) {
	if levels == 0 {
		c.checkLeases(time.Now())
		return
	}
	if c.isCanceled() {
		return
	}
	if c.enclosing != nil {
		c.enclosing.checkHolds(levels - 1) // if the enclosing hold has ended, this cancels c too
	}
	if cause := c.check(); cause != nil {
		c.End(cause)
	}
}

// checkLeases cancels the contexts of expired holds from c outward, and returns the first expiry among the others.
// It remembers the result, so it visits the enclosing holds about once per lease.
func (c *Context) checkLeases(now time.Time) expiry {
	if known := c.firstExpiry.Load(); known != nil && !known.passed(now) {
		return *known
	}
	first := expiryAt(now.Add(Max))
	if c.isCanceled() { // context.WithoutCancel may have shielded a nested context, which nothing here affects now
		return first
	}
	if c.enclosing != nil {
		first = c.enclosing.checkLeases(now)
	}
	end := c.holder.ExpiresAt()
	if shared, ok := c.holder.(SharedHolder); ok {
		end = shared.FirstExpiry()
	}
	if cause := c.check(); cause != nil {
		c.End(cause)
	}
	first = first.min(expiryAt(end))
	c.firstExpiry.Store(&first)
	return first
}

// isCanceled reports whether c is canceled. Unlike Err, Cause waits until the cancellation has reached the nested
// contexts.
func (c *Context) isCanceled() bool { return context.Cause(c.Context) != nil }

// expiry is a time on the monotonic clock and on the wall clock. They are kept apart because a suspension stops
// only the first, after which they may disagree on which of two times is earlier.
type expiry struct{ monotonic, wall time.Time }

func expiryAt(t time.Time) expiry { return expiry{t, t.Round(0)} }

func (e expiry) passed(now time.Time) bool { return !now.Before(e.monotonic) || !now.Before(e.wall) }

func (e expiry) min(other expiry) expiry {
	return expiry{task.Earlier(e.monotonic, other.monotonic), task.Earlier(e.wall, other.wall)}
}

// EndedByHold reports whether ctx ended because a hold or permit from which it derives was released or lost, or its client
// is closing.
// The cause alone doesn't show that: an errgroup cancels its context with the error of a task that has lost another lock.
func EndedByHold(ctx context.Context) bool {
	cause := context.Cause(ctx)
	if !errors.Is(cause, errs.ErrReleased) && !errors.Is(cause, errs.ErrLost) && !errors.Is(cause, errs.ErrClosed) {
		return false
	}
	enclosing, ok := ctx.Value(parentKey{}).(*Context)
	return ok && errors.Is(cause, context.Cause(enclosing.Context))
}

// IsInterrupted reports whether only Shutdown has canceled ctx, through the context of a hold. A release with ctx then waits as with
// a live context: Shutdown cancels all holds at once, so their releases queue for longer than the grace period of a canceled call.
func IsInterrupted(ctx context.Context) bool {
	if !errors.Is(context.Cause(ctx), errs.ErrClosed) || !EndedByHold(ctx) {
		return false
	}
	outside := Outside(ctx)
	return outside.Err() == nil || IsInterrupted(outside)
}

// IgnoreHoldEnd returns a context for releasing a hold with that hold's own context. The result is canceled when
// ctx is, unless EndedByHold(ctx): then it follows Outside(ctx) instead. The caller must call stop.
func IgnoreHoldEnd(ctx context.Context) (_ context.Context, stop context.CancelFunc) {
	if innermost(ctx) == nil {
		return ctx, func() {}
	}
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

// WithHookValues returns ctx with the values that hooks have added to the context of held, a hold that was acquired
// with the values of ctx. The result isn't canceled with held, and doesn't re-enter it.
func WithHookValues(ctx, held context.Context) context.Context {
	if c, ok := held.(*Context); ok && c.Hooked {
		return &hookValues{ctx, c.values}
	}
	return ctx
}

type hookValues struct {
	context.Context
	values context.Context // has those of the hooks too
}

// Value implements context.Context.
func (c *hookValues) Value(key any) any {
	_, isOwn := key.(HolderOfKey)
	isOwn = isOwn || key == (owner.ContextKey{}) || key == (HolderKey{}) || key == (parentKey{})
	if isOwn || task.CanceledContext.Value(key) != nil {
		return c.Context.Value(key)
	}
	return c.values.Value(key)
}

// parentKey is the context key under which a Context returns itself.
type parentKey struct{}

// Value implements context.Context.
func (c *Context) Value(key any) any {
	name, isHolderOf := key.(HolderOfKey)
	switch {
	case isHolderOf && string(name) == c.name && c.scopeHolder == c.holder: // a permit has the scope of its parent
		return c.holder
	case isHolderOf:
		return c.parent.Value(key)
	case key == (owner.ContextKey{}):
		return c.scope
	case key == (HolderKey{}):
		return c.scopeHolder
	case key == (parentKey{}):
		return c
	case task.CanceledContext.Value(key) != nil: // the private key with which package context finds its own types
		return c.Context.Value(key)
	}
	return c.values.Value(key)
}

func (c *Context) String() string { return fmt.Sprintf("holdfast.%s(%q)", c.kind, c.name) }
