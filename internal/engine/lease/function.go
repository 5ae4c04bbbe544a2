package lease

import (
	"context"
	"iter"
	"slices"
	"sync/atomic"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/engine/owner"
)

// GraceTime is how long a function with a grace goes on after Shutdown has begun. That of Idempotent outlasts its caller as long.
const GraceTime = 10 * time.Second

// Grace says whether interrupting a function can lose its effect.
type Grace uint8

// The values of Grace.
const (
	NoGrace   Grace = iota
	WithGrace       // Ensure, Idempotent and Idempotency
)

// Function is a function of the user's that holdfast runs under a hold or permit. Every context that derives from that of
// the hold leads to it. Package drain says what Shutdown does with it.
type Function struct {
	// Name is that of its hold.
	Name   string
	origin Origin                  // of the call that runs it
	ctx    atomic.Pointer[Context] // nil once it has ended, so that a hold from inside it keeps no other hold reachable
	// levels is how many contexts, from ctx outward, belong to its hold. A multi lock has one for each member, and none of its own.
	levels int
	// graceful is the nearest function with a grace, from this one outward, or nil.
	graceful    *Function
	isGraceOver atomic.Bool
	isCanceled  atomic.Bool // its context may have had another cause by then
}

// Origin is where in the user's code a call was made, as far as its context shows.
type Origin struct {
	function *Function    // the innermost one; may be nil
	owner    *owner.Owner // may be nil
}

// OriginOf returns the origin of a call with ctx.
func OriginOf(ctx context.Context) Origin { return Origin{functionOf(ctx), owner.From(ctx)} }

func functionOf(ctx context.Context) *Function {
	if c := innermost(ctx); c != nil {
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

// OwnerID returns the ID of the call's explicit owner, or "".
func (o Origin) OwnerID() string {
	if o.owner == nil {
		return ""
	}
	return o.owner.ID()
}

// NewFunction returns the function that is about to run with held, the context of holder. origin is that of the call that runs it.
func NewFunction(held context.Context, holder Holder, name string, origin Origin, grace Grace) *Function {
	f := &Function{Name: name, origin: origin}
	if grace == WithGrace {
		f.graceful = f
	} else if origin.function != nil {
		f.graceful = origin.function.graceful
	}
	if c := innermost(held); c != nil { // a custom Locker may have returned any context
		f.ctx.Store(c)
		f.levels = levelsOf(holder, c)
		for c := range f.contexts {
			c.function.Store(f)
		}
	}
	return f
}

// levelsOf counts the contexts of holder, from its innermost one outward. The holds around it are older than all its members.
func levelsOf(holder Holder, innermost *Context) int {
	if innermost.holder == holder {
		return 1
	}
	own := holder.HoldIDs()
	if len(own) == 0 { // a fake hold
		return 0
	}
	levels, first := 1, slices.Min(own)
	for c := range innermost.enclosing.outward {
		if ids := c.HoldIDs(); len(ids) == 0 || ids[0] < first { // only the first ID of a quorum is sure to be in own
			break
		}
		levels++
	}
	return levels
}

// contexts yields the contexts of the hold of f, or none if f has ended.
func (f *Function) contexts(yield func(*Context) bool) {
	for c, left := f.ctx.Load(), f.levels; c != nil && left > 0 && yield(c); left-- {
		c = c.enclosing
	}
}

// Origin returns the origin of the call that runs f.
func (f *Function) Origin() Origin { return f.origin }

// End records that f has returned, and that its hold is released.
func (f *Function) End() { f.ctx.Store(nil) }

// Cancel cancels the context of f with ErrClosed. Its hold goes on.
func (f *Function) Cancel() {
	f.isCanceled.Store(true)
	for c := range f.contexts {
		c.End(errs.ErrClosed)
	}
}

// HasOwnGrace reports whether f was created WithGrace.
func (f *Function) HasOwnGrace() bool { return f.graceful == f }

// EndGrace records that a function with its own grace has returned.
func (f *Function) EndGrace() { f.isGraceOver.Store(true) }

// HasGrace reports whether ctx is that of a running function with a grace, or derives from it.
func HasGrace(ctx context.Context) bool {
	f := functionOf(ctx)
	return f != nil && f.graceful != nil && !f.graceful.isGraceOver.Load()
}

// HoldIDs returns the IDs of the hold of f, or nil if f has ended.
func (f *Function) HoldIDs() (ids []uint64) {
	for c := range f.contexts {
		ids = append(ids, c.HoldIDs()...)
	}
	return ids
}
