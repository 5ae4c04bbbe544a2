package rlock

import (
	"errors"
	"slices"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/owner"
)

// A re-entry with a fixed lease or a maximum hold time can be lost while the hold around it goes on. Its caller will still call
// Unlock(ctx), and that must not release the outer hold. So the outer hold remembers it until then.

// addReentry records a re-entry of g that can end before g.
func (g *compositeHold) addReentry(inner *compositeHold) {
	g.mu.Lock()
	defer g.mu.Unlock()
	remaining := slices.DeleteFunc(slices.Clone(g.reentries), func(h *compositeHold) bool { return h.isUnlocked.Load() })
	g.reentries = append(remaining, inner)
}

// lostReentry returns the latest and innermost lost re-entry of g that an Unlock in scope would have released, or nil.
func (g *compositeHold) lostReentry(scope *owner.Scope) *compositeHold {
	g.mu.Lock()
	reentries := g.reentries
	g.mu.Unlock()
	for _, h := range slices.Backward(reentries) {
		if h.isUnlocked.Load() || !errors.Is(h.EndedError(), errs.ErrLost) {
			continue
		}
		if inner := h.lostReentry(scope); inner != nil {
			return inner
		}
		if owner.ScopeOf(h.parentCtx).Within(scope) || withoutOwner(scope).Within(owner.ScopeOf(h.InnerContext())) {
			return h
		}
	}
	return nil
}

// withoutOwner returns the enclosing holds of scope. An explicit owner would hide the innermost one from Scope.Within.
func withoutOwner(scope *owner.Scope) *owner.Scope {
	holds := *scope
	holds.Owner = nil
	return &holds
}
