// Package owner carries the identity under which a context acquires. Nothing
// here looks at goroutines: a context is an owner, wherever it travels.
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

// maxID bounds a chosen id, which ends up in a hash field of every lock.
const maxID = 1024

// Owner is an explicit owner: whoever has a context with it is that owner, as a thread is.
type Owner struct {
	id       string
	internal bool // see MintHidden
}

// process is random per process, so that ids of two processes differ even
// where both chose the same client id.
var (
	process = strings.ToLower(rand.Text()[:10])
	minted  atomic.Uint64
)

// New makes an owner that nobody else has.
func New() *Owner { return &Owner{id: process + "-" + strconv.FormatUint(minted.Add(1), 32)} }

// NewInternal makes an owner for this module's own use: no context of the user's has it.
func NewInternal() *Owner { return &Owner{id: New().id, internal: true} }

// IsInternal reports whether MintHidden made it.
func (t *Owner) IsInternal() bool { return t.internal }

// Named makes an owner with the caller's id. It is checked at the first call
// that uses it.
func Named(id string) *Owner { return &Owner{id: id} }

// ID is the owner's id as the caller knows it.
func (t *Owner) ID() string { return t.id }

// Same reports whether two tokens are one owner: an id that was learned from one context may
// be chosen for another. Nil is nobody.
func (t *Owner) Same(o *Owner) bool { return t != nil && o != nil && t.id == o.id }

// Check refuses ids that can't be told apart from other things in Redis. To have no owner is fine.
func (t *Owner) Check() error {
	switch {
	case t == nil:
	case t.id == "":
		return errs.Invalid("owner id is empty: give WithOwnerID a non-empty id, or use WithOwner")
	case strings.HasSuffix(t.id, ":write"):
		return errs.Invalid("owner id %s ends in \":write\", which marks the writer of a read-write lock: choose another id", errs.Quote(t.id))
	case len(t.id) > maxID:
		return errs.Invalid("owner id %s is longer than %d bytes: choose a shorter one", errs.Quote(t.id), maxID)
	}
	return nil
}

// From returns the context's explicit owner, or nil.
func From(ctx context.Context) *Owner { return ScopeOf(ctx).Owner }

// ErrNone is the error of a call whose context comes from nowhere.
var ErrNone = fmt.Errorf("%w: pass Hold.Context(), or a context made by holdfast.WithOwner that was also given to Lock", errs.ErrNoOwner)

// Scope is where a call comes from, as its context tells.
type Scope struct {
	// Owner is the explicit owner; nil: none.
	Owner *Owner
	// Holds is the innermost hold that the context comes from; several, of locks that were taken
	// together. An explicit owner starts outside all holds, unless it was made to stay inside.
	Holds []Hold
}

// Hold is what a place may be inside of.
type Hold interface {
	// Scope is the place of the call that took it.
	Scope() *Scope
}

// ContextKey is the key under which a context carries its *Place. A hold's context
// returns its own.
type ContextKey struct{}

var emptyScope Scope

// ScopeOf returns the context's place, never nil.
func ScopeOf(ctx context.Context) *Scope {
	if p, _ := ctx.Value(ContextKey{}).(*Scope); p != nil {
		return p
	}
	return &emptyScope
}

// With returns a context that acquires as t, outside all holds.
func With(ctx context.Context, t *Owner) context.Context {
	return context.WithValue(ctx, ContextKey{}, &Scope{Owner: t})
}

// WithInner returns a context that acquires as t, inside the holds that ctx is inside.
func WithInner(ctx context.Context, t *Owner) context.Context {
	return context.WithValue(ctx, ContextKey{}, &Scope{Owner: t, Holds: ScopeOf(ctx).Holds})
}

// Join returns ctx for a caller that is inside the holds of all of inner, which are the
// contexts of holds.
func Join(ctx context.Context, inner ...context.Context) context.Context {
	var all []Hold
	for _, c := range inner {
		all = append(all, ScopeOf(c).Holds...)
	}
	return context.WithValue(ctx, ContextKey{}, &Scope{Holds: all})
}

// Within reports whether ctx comes from outer, or from a hold that was taken with it.
func Within(ctx, outer context.Context) bool { return ScopeOf(ctx).Within(ScopeOf(outer)) }

// Within reports whether p is q, or further in.
func (p *Scope) Within(q *Scope) bool {
	inOneHold := p.Owner == nil && q.Owner == nil && len(p.Holds) > 0 && len(q.Holds) > 0 && p.Holds[0] == q.Holds[0]
	return inOneHold || p.Owner.Same(q.Owner) || slices.ContainsFunc(p.Holds, func(h Hold) bool { return h.Scope().Within(q) })
}
