package composite

import (
	"errors"
	"slices"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/engine/hold"
	"github.com/holdfast-go/holdfast/internal/engine/lock"
	"github.com/holdfast-go/holdfast/internal/engine/owner"
)

// A re-entry with a fixed lease or a maximum hold time can be lost while the hold around it goes on. Its caller will still call
// Unlock(ctx), and that must not release the outer hold. So the outer hold remembers it until then.

// addReentries records re-entries of g that can end before g.
func (g *Hold) addReentries(inner ...*Hold) {
	g.Mu.Lock()
	defer g.Mu.Unlock()
	g.reentries = slices.DeleteFunc(slices.Concat(g.reentries, inner), func(h *Hold) bool { return h.isUnlocked.Load() })
	for _, h := range inner {
		h.outer.Store(g)
	}
}

// passReentries passes what g remembers to the hold around it, because g is ending.
func (g *Hold) passReentries() {
	g.Mu.Lock()
	reentries := g.reentries
	g.reentries = nil
	g.Mu.Unlock()
	if len(reentries) == 0 {
		return
	}
	outer := g.outer.Load()
	if outer == nil {
		outer = g.Lock.holds.outerOf(g)
	}
	if outer == nil {
		for _, h := range reentries {
			h.outer.Store(nil) // so that holds that overlap keep no chain of ended ones
		}
		return
	}
	outer.addReentries(reentries...)
	if outer.Ending.Load() { // it may have passed on its own already
		outer.passReentries()
	}
}

// takeLostReentry returns the latest and innermost lost re-entry of g that an Unlock in scope would have released, or nil.
// No other call gets the same one.
func (g *Hold) takeLostReentry(scope *owner.Scope) *Hold {
	g.Mu.Lock()
	reentries := g.reentries
	g.Mu.Unlock()
	for _, h := range slices.Backward(reentries) {
		if h.isUnlocked.Load() || !errors.Is(h.EndedError(), errs.ErrLost) || h.isUnlockedLoss() {
			continue
		}
		if inner := h.takeLostReentry(scope); inner != nil {
			return inner
		}
		isMeant := owner.ScopeOf(h.ParentCtx).Within(scope) || withoutOwner(scope).Within(owner.ScopeOf(h.InnerContext()))
		if isMeant && !h.isUnlocked.Swap(true) {
			return h
		}
	}
	return nil
}

// isUnlockedLoss reports whether all lost members of g have been unlocked, as through another MultiLock or QuorumLock.
// One is not enough, because discard may unlock a member just as it expires.
func (g *Hold) isUnlockedLoss() bool {
	return !slices.ContainsFunc(g.Snapshot(), func(member hold.Impl) bool {
		if !errors.Is(member.EndedError(), errs.ErrLost) {
			return false
		}
		switch h := member.(type) {
		case *lock.Hold:
			return !h.IsUnlockedLoss()
		case *Hold:
			return !h.isUnlocked.Load() && !h.isUnlockedLoss()
		}
		return true
	})
}

// withoutOwner returns the enclosing holds of scope. An explicit owner would hide the innermost one from Scope.Within.
func withoutOwner(scope *owner.Scope) *owner.Scope {
	holds := *scope
	holds.Owner = nil
	return &holds
}
