// Package owner tracks, through contexts, which holds a call may re-enter or unlock. Goroutines play no part.
//
// Every context has a [Scope]. A call may re-enter a hold in two cases: its context derives from that hold's
// context, or it carries the same explicit [Owner] as the call that acquired the hold. Sharing an ordinary
// context is not enough: two calls with the same one exclude each other.
package owner

import (
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/holdfast-go/holdfast/internal/errs"
)

// maxID is the maximum length of a caller's owner ID, which becomes part of a hash field in Redis.
const maxID = 1024

// Owner is an explicit owner. All calls whose contexts carry it share its holds, as calls on one Java thread do.
type Owner struct {
	id       string
	internal bool // see NewInternal
}

// process is random, so that the owner IDs of two processes differ even if they use the same client ID.
var (
	process = strings.ToLower(rand.Text()[:10])
	lastID  atomic.Uint64
)

// New returns an owner with a unique ID.
func New() *Owner { return &Owner{id: process + "-" + strconv.FormatUint(lastID.Add(1), 32)} }

// NewInternal returns a unique owner for this module's own use. No context of the user's carries it.
func NewInternal() *Owner { return &Owner{id: New().id, internal: true} }

// IsInternal reports whether NewInternal created the owner.
func (o *Owner) IsInternal() bool { return o.internal }

// Named returns an owner with the caller's ID. The first call that uses the owner validates the ID.
func Named(id string) *Owner { return &Owner{id: id} }

// ID returns the owner's ID.
func (o *Owner) ID() string { return o.id }

// Same reports whether two owners have the same ID. Pointers aren't compared, because a caller can read an ID
// from one context and set it on another. A nil owner is the same as no other, including nil.
func (o *Owner) Same(other *Owner) bool { return o != nil && other != nil && o.id == other.id }

// Check returns ErrInvalid for an ID that is empty, too long or ambiguous in Redis. A nil owner is valid.
func (o *Owner) Check() error {
	switch {
	case o == nil:
	case o.id == "":
		return errs.Invalid("owner id is empty: give WithOwnerID a non-empty id, or use WithOwner")
	case strings.HasSuffix(o.id, ":write"):
		return errs.Invalid("owner id %s ends in \":write\", which marks the writer of a read-write lock: choose another id",
			errs.Quote(o.id))
	case len(o.id) > maxID:
		return errs.Invalid("owner id %s is longer than %d bytes: choose a shorter one", errs.Quote(o.id), maxID)
	}
	return nil
}

// From returns the context's explicit owner, or nil.
func From(ctx context.Context) *Owner { return ScopeOf(ctx).Owner }

// ErrNone is the error of a call whose context has neither an explicit owner nor an enclosing hold.
var ErrNone = fmt.Errorf("%w: pass Hold.Context(), or a context made by holdfast.WithOwner that was also given to Lock",
	errs.ErrNoOwner)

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
