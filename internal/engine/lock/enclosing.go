package lock

import "github.com/holdfast-go/holdfast/internal/engine/owner"

// lockKey identifies a lock in a scope. An entry can't: it may have been removed and created again.
type lockKey struct {
	table *table
	id    entryKey
}

// LockKey implements owner.LockHold.
func (g *grant) LockKey() owner.LockKey { return lockKey{g.entry.table, g.entry.id} }

// enclosing returns the nearest grant of this lock, live or ended, from which the context of scope derives.
func (e *entry) enclosing(scope *owner.Scope) *grant {
	if len(scope.Holds) == 0 {
		return nil
	}
	if g, ok := scope.Holds[0].(*grant); ok && g.entry == e { // the usual re-entry, without an allocation
		return g
	}
	g, _ := scope.Nearest(lockKey{e.table, e.id}).(*grant)
	return g
}

// Encloses reports whether a call from scope has a live hold of the lock, in either mode. It doesn't call Redis.
func (l *Lock) Encloses(scope *owner.Scope) bool { return l.EnclosingID(scope) != 0 }

// EnclosingID returns the ID that reports have for the hold that a call from scope re-enters, or 0 if there is none.
func (l *Lock) EnclosingID(scope *owner.Scope) uint64 {
	if scope.ID() == (owner.ID{}) {
		return 0
	}
	e := l.lockEntry()
	defer e.unlockAndUnref()
	if g := e.liveEnclosingLocked(scope); g != nil {
		return g.seq
	}
	return 0
}
