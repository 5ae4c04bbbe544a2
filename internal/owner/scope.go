package owner

import (
	"context"
	"fmt"
	"slices"

	"github.com/holdfast-go/holdfast/internal/errs"
)

// Scope is the explicit owner and the enclosing holds of a call, as its context records them.
type Scope struct {
	// Owner is the explicit owner, or nil.
	Owner *Owner
	// Holds is the innermost hold from which the context derives. A composite lock contributes one per member.
	// With clears it, and WithInner keeps it.
	Holds []Hold
}

// Hold is a hold that can enclose a scope.
type Hold interface {
	// Scope returns the scope of the call that acquired the hold.
	Scope() *Scope
}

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
var ErrNone = fmt.Errorf("%w: pass Hold.Context(), or a context made by holdfast.WithOwner that was also given to Lock",
	errs.ErrNoOwner)

// With returns a context with the explicit owner o and no enclosing holds.
func With(ctx context.Context, o *Owner) context.Context {
	return context.WithValue(ctx, ContextKey{}, &Scope{Owner: o})
}

// WithInner returns a context with the explicit owner o and the enclosing holds of ctx.
func WithInner(ctx context.Context, o *Owner) context.Context {
	return context.WithValue(ctx, ContextKey{}, &Scope{Owner: o, Holds: ScopeOf(ctx).Holds})
}

// Join returns a context that derives from ctx and is enclosed by several holds. inner are their contexts.
func Join(ctx context.Context, inner ...context.Context) context.Context {
	var all []Hold
	for _, c := range inner {
		all = append(all, ScopeOf(c).Holds...)
	}
	return context.WithValue(ctx, ContextKey{}, &Scope{Holds: all})
}

// Within reports whether the scope of ctx is within that of outer.
func Within(ctx, outer context.Context) bool { return ScopeOf(ctx).Within(ScopeOf(outer)) }

// Within reports whether s has the same explicit owner or innermost hold as outer, or is nested in such a scope.
func (s *Scope) Within(outer *Scope) bool {
	noOwners := s.Owner == nil && outer.Owner == nil
	sameHold := len(s.Holds) > 0 && len(outer.Holds) > 0 && s.Holds[0] == outer.Holds[0]
	if (noOwners && sameHold) || s.Owner.Same(outer.Owner) {
		return true
	}
	return slices.ContainsFunc(s.Holds, func(h Hold) bool { return h.Scope().Within(outer) })
}
