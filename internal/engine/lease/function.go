package lease

import (
	"context"
	"iter"
	"sync/atomic"

	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/engine/owner"
)

// Function is a function of the user's that holdfast runs under a hold or permit. Every context that derives from that of
// the hold leads to it. Package core says what Shutdown does with it.
type Function struct {
	// Name is that of its hold.
	Name   string
	origin Origin                  // of the call that runs it
	ctx    atomic.Pointer[Context] // nil once it has ended, so that a hold from inside it keeps no other hold reachable
	// grace is closed when the nearest function with a grace, from this one outward, has returned. It is nil if there is none.
	grace <-chan struct{}
}

// Origin is where in the user's code a call was made, as far as its context shows.
type Origin struct {
	function *Function    // the innermost one; may be nil
	owner    *owner.Owner // may be nil
}

// OriginOf returns the origin of a call with ctx.
func OriginOf(ctx context.Context) Origin { return Origin{functionOf(ctx), owner.From(ctx)} }

func functionOf(ctx context.Context) *Function {
	if c, ok := ctx.Value(parentKey{}).(*Context); ok {
		return c.function.Load()
	}
	return nil
}

// Functions yields the functions that the call was made in, the innermost first. They may have ended.
func (o Origin) Functions() iter.Seq[*Function] {
	return func(yield func(*Function) bool) {
		for f := o.function; f != nil && yield(f); f = f.origin.function {
		}
	}
}

// IsInFunction reports whether the call was made in a function.
func (o Origin) IsInFunction() bool { return o.function != nil }

// OwnerID returns the ID of the call's explicit owner, or "".
func (o Origin) OwnerID() string {
	if o.owner == nil {
		return ""
	}
	return o.owner.ID()
}

// NewFunction returns the function that is about to run with held, the context of a hold or permit. origin is that of the call
// that runs it. If grace isn't nil, the function has a grace of its own until grace is closed.
func NewFunction(held context.Context, name string, origin Origin, grace <-chan struct{}) *Function {
	f := &Function{Name: name, origin: origin, grace: grace}
	if grace == nil && origin.function != nil {
		f.grace = origin.function.grace
	}
	if c, ok := held.Value(parentKey{}).(*Context); ok { // a custom Locker may have returned any context
		f.ctx.Store(c)
		c.function.Store(f)
	}
	return f
}

// End records that f has returned, and that its hold is released.
func (f *Function) End() { f.ctx.Store(nil) }

// Cancel cancels the context of f. Its hold goes on.
func (f *Function) Cancel(cause error) {
	if c := f.ctx.Load(); c != nil {
		c.End(cause)
	}
}

// IsHolding reports whether the hold of f has yet to end.
func (f *Function) IsHolding() bool {
	c := f.ctx.Load()
	return c != nil && !c.holder.ExpiresAt().IsZero()
}

// Grace returns a channel that is closed when the grace of f ends, or nil if f has no grace now. f may be nil.
func (f *Function) Grace() <-chan struct{} {
	if f == nil || task.IsClosed(f.grace) {
		return nil
	}
	return f.grace
}

// HasGrace reports whether ctx is that of a running function with a grace, or derives from it.
func HasGrace(ctx context.Context) bool { return functionOf(ctx).Grace() != nil }

// Around returns the IDs of the hold of f and of the holds around it, and the IDs of the explicit owners of the calls that have
// led to f.
func (f *Function) Around() (holdIDs []uint64, ownerIDs []string) {
	ownerIDs = append(ownerIDs, f.origin.OwnerID())
	for c := f.ctx.Load(); c != nil; c = c.enclosing {
		holdIDs = append(holdIDs, c.holder.HoldIDs()...)
		ownerIDs = append(ownerIDs, OriginOf(c.parent).OwnerID())
	}
	return holdIDs, ownerIDs
}
