package owner

import (
	"context"
	"fmt"

	"github.com/holdfast-go/holdfast/internal/base/errs"
)

// Scope is the explicit owner and the enclosing holds of a call, as its context records them.
type Scope struct {
	// Owner is the explicit owner, or nil.
	Owner *Owner
	// Holds is the innermost hold from which the context derives. A composite lock contributes one per member.
	// With clears it, and WithInner keeps it.
	Holds []Hold

	cache *indexCache // of Holds; shared by copies, and nil if the index isn't cached
}

// Hold is a hold that can enclose a scope. It must be comparable.
type Hold interface {
	// Scope returns the scope of the call that acquired the hold.
	Scope() *Scope
}

// LockHold is a hold that Scope.Nearest can find.
type LockHold interface {
	Hold
	// LockKey identifies the lock that is held.
	LockKey() LockKey
}

// LockKey identifies a lock within this process. Like a context key, it is comparable and of a private type.
type LockKey any

// ContextKey is the context key of the *Scope. A hold's context returns its own scope for it.
type ContextKey struct{}

var emptyScope Scope

// ScopeOf returns the context's scope. It never returns nil.
func ScopeOf(ctx context.Context) *Scope {
	if scope, _ := ctx.Value(ContextKey{}).(*Scope); scope != nil {
		return scope
	}
	return &emptyScope
}

// From returns the context's explicit owner, or nil.
func From(ctx context.Context) *Owner { return ScopeOf(ctx).Owner }

// ErrNone is the error of a call whose context has neither an explicit owner nor an enclosing hold.
var ErrNone = fmt.Errorf("%w: keep the hold that Lock returns, and use its Unlock or its Context(); "+
	"or give all calls one holdfast.WithOwner context, which is for one request or goroutine: callers that share it don't exclude each other",
	errs.ErrNoOwner)

// scopeContext replaces the scope of a context.
type scopeContext struct {
	context.Context
	scope Scope
}

// Value implements context.Context.
func (c *scopeContext) Value(key any) any {
	if key == (ContextKey{}) {
		return &c.scope
	}
	return c.Context.Value(key)
}

func (c *scopeContext) String() string { return fmt.Sprintf("%v.WithOwner", contextName(c.Context)) }

// contextName describes a context without reading its fields, which other goroutines may be changing.
func contextName(ctx context.Context) string {
	if named, ok := ctx.(fmt.Stringer); ok {
		return named.String()
	}
	return fmt.Sprintf("%T", ctx)
}

// With returns a context with the explicit owner o and no enclosing holds.
func With(ctx context.Context, o *Owner) context.Context {
	if ctx == nil {
		panic("cannot create context from nil parent") // as package context does
	}
	return &scopeContext{ctx, Scope{Owner: o}}
}

// WithInner returns a context with the explicit owner o and the enclosing holds of ctx.
func WithInner(ctx context.Context, o *Owner) context.Context {
	scope := *ScopeOf(ctx)
	scope.Owner = o
	return &scopeContext{ctx, scope}
}

// Unwrap returns the parent of a context that With or WithInner returned, and any other context unchanged.
func Unwrap(ctx context.Context) context.Context {
	if c, ok := ctx.(*scopeContext); ok {
		return c.Context
	}
	return ctx
}

// Nearest returns the nearest enclosing hold of a lock, live or ended, or nil if there is none.
func (s *Scope) Nearest(lock LockKey) Hold {
	if len(s.Holds) == 0 {
		return nil
	}
	for _, h := range s.Holds { // the usual re-entry needs no index
		if held, ok := h.(LockHold); ok && held.LockKey() == lock {
			return h
		}
	}
	if found := s.index().entries.get(indexKey{lock: lock}); found != nil {
		return found.hold
	}
	return nil
}

// ID identifies the scopes that count as the same: those with the same explicit owner, or else with the same
// innermost hold. It is comparable. The zero ID is that of the empty scope, which nothing is within.
type ID struct {
	hasOwner bool
	owner    string
	hold     Hold
}

// ID returns the ID of s.
func (s *Scope) ID() ID {
	switch {
	case s.Owner != nil:
		return ID{hasOwner: true, owner: s.Owner.id}
	case len(s.Holds) > 0:
		return ID{hold: s.Holds[0]}
	}
	return ID{}
}

// callerID returns the ID that s would have without an owner of NewForMembers.
func (s *Scope) callerID() ID {
	if s.Owner != nil && s.Owner.ofMembers {
		return (&Scope{Holds: s.Holds}).ID()
	}
	return s.ID()
}

// Within reports whether s has the same explicit owner or innermost hold as outer, or is nested in such a scope.
func (s *Scope) Within(outer *Scope) bool {
	switch id := outer.ID(); id {
	case ID{}:
		return false
	case s.ID(), s.callerID():
		return true
	default:
		return s.index().entries.get(indexKey{scope: id}) != nil
	}
}

// Lineage returns the IDs of all scopes that s is within. It returns false instead if s is nested in more than
// maxDepth levels of holds, or if an enclosing quorum may still gain members.
func (s *Scope) Lineage(maxDepth int) ([]ID, bool) {
	x := s.index()
	if x.depth > maxDepth || len(x.open) > 0 {
		return nil, false
	}
	var ids []ID
	own, caller := s.ID(), s.callerID()
	if own != (ID{}) {
		ids = append(ids, own)
	}
	if caller != (ID{}) && caller != own {
		ids = append(ids, caller)
	}
	x.entries.each(func(e *indexEntry) {
		if id := e.key.scope; id != (ID{}) && id != own && id != caller {
			ids = append(ids, id)
		}
	})
	return ids, true
}
