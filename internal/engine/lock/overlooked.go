package lock

import (
	"context"
	"errors"
	"slices"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/engine/hold"
	"github.com/holdfast-go/holdfast/internal/engine/owner"
)

// Code that is written for a mutex or a Java thread passes IsHeld and Unlock the context that it has passed to Lock. Neither
// can find the hold, because a sibling goroutine with the same context may have acquired it. The hold then leaks, and a
// defer statement discards the error. So both warn if such a hold exists. If none exists, the caller of Unlock has probably
// taken Client.Lock for an acquisition.

// warnIsHeldOverlooks logs that IsHeld is false for a context that a live hold may have been acquired with.
func (l *Lock) warnIsHeldOverlooks(scope *owner.Scope, asked hold.CallSite) {
	l.warnOverlooked(l.acquiredWith(scope, l.kind.Mode, isSameScope), asked, "holdfast: IsHeld is false for a context that may have acquired the hold, so the lock may leak: "+
		"keep the hold, defer its Unlock, and pass on its Context()")
}

// WarnOfUnlock logs that Unlock has found no hold for ctx, although a live one may have been acquired with ctx or
// a context around it. It also logs a ctx that can't identify any hold. err is the error of Unlock.
func (l *Lock) WarnOfUnlock(ctx context.Context, err error, asked hold.CallSite) {
	const message = "holdfast: Unlock released nothing for a context that may have acquired the hold, so the lock may leak: "
	notHeld, isNotHeld := errors.AsType[*errs.NotHeldError](err)
	if !isNotHeld && !errors.Is(err, errs.ErrNoOwner) {
		return
	}
	scope := owner.ScopeOf(ctx)
	wasNeverHeld := !isNotHeld || notHeld.Reason == errs.NeverHeld
	if wasNeverHeld {
		if g := l.acquiredWith(scope, l.kind.Mode, isSameOrInnerScope); g != nil {
			l.warnOverlooked(g, asked, message+"keep the hold that Lock returns, and defer its Unlock")
			return
		}
	}
	if wasNeverHeld || scope.Owner != nil { // an owner's error may describe any of its earlier holds
		if g := l.otherSideOf(scope); g != nil {
			l.warnOverlooked(g, asked, message+"the hold is on the other side of the read-write lock")
			return
		}
	}
	if !isNotHeld {
		l.svc.Notify.WarnAboutCode(asked, "holdfast: Unlock got a context without a hold, so the lock may never have been acquired: "+
			"client.Lock only names a lock; call its Do, or its Lock and the Unlock of the hold", "name", l.Name(), "asked", asked)
	}
}

// otherSideOf is acquiredWith for the other mode. It ignores a writer that has read too, as in a downgrade. Such code
// releases one side early, and its deferred Unlock is meant to find nothing.
func (l *Lock) otherSideOf(scope *owner.Scope) *grant {
	other := Read
	if l.kind.Mode == Read {
		other = Write
	}
	g := l.acquiredWith(scope, other, isSameOrInnerScope)
	if g == nil {
		return nil
	}
	g.entry.lock()
	defer g.entry.unlock()
	if g.root.kind.Mode == Write && g.root.hasRead {
		return nil
	}
	return g
}

// scopeMatch reports whether a call from scope may be about a hold that was acquired in the scope taken.
type scopeMatch func(scope, taken *owner.Scope) bool

func isSameScope(scope, taken *owner.Scope) bool {
	return scope.Owner == nil && taken.Owner == nil && slices.Equal(scope.Holds, taken.Holds)
}

func isSameOrInnerScope(scope, taken *owner.Scope) bool {
	return scope.Within(taken) || (scope.Owner == nil && taken.ID() == owner.ID{}) // nothing is within the empty scope
}

// warnOverlooked logs message about g, unless g is nil.
func (l *Lock) warnOverlooked(g *grant, asked hold.CallSite, message string) {
	if g != nil {
		l.svc.Notify.WarnAboutCode(asked, message, "name", l.Name(), "taken", g.callSite, "asked", asked)
	}
}

// maxOverlookedScan is how many of the latest grants are compared, because a read lock can have thousands.
const maxOverlookedScan = 16

// acquiredWith returns a live grant that was acquired within scope, or else a recent one that matches, or nil.
func (l *Lock) acquiredWith(scope *owner.Scope, mode Mode, matches scopeMatch) *grant {
	e := l.lockEntry()
	defer e.unlockAndUnref()
	if g := e.latestWithinLocked(scope, mode); g != nil {
		return g
	}
	left := maxOverlookedScan
	for g := range e.grants.backward() {
		taken := g.scope
		if taken.Owner != nil && taken.Owner.IsInternal() { // a quorum gives its members an owner of its own
			taken.Owner = nil
		}
		if g.isReleasable(mode) && matches(scope, &taken) {
			return g
		}
		if left--; left == 0 {
			break
		}
	}
	return nil
}
