package lock

import (
	"slices"

	"github.com/holdfast-go/holdfast/internal/engine/owner"
)

// A re-entry can lapse while the hold around it goes on: it has a fixed lease or a maximum hold time. Its caller will
// still call Unlock(ctx), and that must not release the outer hold. So the outer hold remembers it until then.
// All methods here need the entry's mutex.

// noteLostReentry passes a lapsed grant to the nearest live hold around it.
func (g *grant) noteLostReentry() {
	if outer := g.parent.nearestLive(); outer != nil {
		outer.lostReentries = append(outer.lostReentries, g)
	}
}

// passLostReentries passes what a grant that has ended remembers to the nearest live hold around it.
func (g *grant) passLostReentries() {
	if len(g.lostReentries) == 0 {
		return
	}
	if outer := g.parent.nearestLive(); outer != nil {
		outer.lostReentries = append(outer.lostReentries, g.lostReentries...)
	}
	g.lostReentries = nil
}

// forgetLostReentry records that an ended grant was unlocked.
func (g *grant) forgetLostReentry() {
	if outer := g.parent.nearestLive(); outer != nil {
		outer.lostReentries = slices.DeleteFunc(outer.lostReentries, func(lost *grant) bool { return lost == g })
	}
}

// orLostReentry returns the latest lost re-entry of g that an Unlock in scope would have released, or else g.
func (g *grant) orLostReentry(scope *owner.Scope) *grant {
	target := g
	for _, lost := range g.lostReentries {
		isMeant := lost.scope.Within(scope) || g.entry.enclosing(scope) == lost ||
			scope.Within(&owner.Scope{Holds: []owner.Hold{lost}})
		if isMeant && lost.kind.Mode == g.kind.Mode && lost.seq > target.seq {
			target = lost
		}
	}
	return target
}
