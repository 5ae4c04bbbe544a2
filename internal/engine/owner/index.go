package owner

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"
)

// index lists everything that encloses a scope, so that a lookup takes logarithmic time. A walk would take linear
// time for each member of a multi lock. In nested quorums, where all members lead to the same parent, it would
// take exponential time.
//
// An index is immutable. It is built on first use, and shares most of its memory with that of the enclosing scope.
type index struct {
	entries *trie
	depth   int // levels of enclosing holds
	// open has the enclosing sets that may still grow, each with its state that entries includes.
	open map[*LateHolds]*Scope
}

// indexKey is either a lock or the ID of an enclosing scope.
type indexKey struct {
	lock  LockKey
	scope ID
}

// indexEntry is one key of an index. Of two entries with the same key, the deeper one is nearer.
type indexEntry struct {
	key   indexKey
	hold  Hold // nil for a scope
	depth int
}

var emptyIndex index

// indexCache keeps the index of a scope.
type indexCache struct {
	// mu lets one caller build the index. A query of a multi lock asks for it from a goroutine per member.
	// It is locked before that of an enclosing scope.
	mu    sync.Mutex
	index *index
}

// NewScope returns the scope inside the given holds. It and its copies keep their index.
func NewScope(holds ...Hold) *Scope {
	all := &struct { // in one allocation
		scope Scope
		cache indexCache
		first [1]Hold
	}{}
	all.scope = Scope{Holds: append(all.first[:0], holds...), cache: &all.cache}
	return &all.scope
}

// index returns the current index of s.Holds.
func (s *Scope) index() *index {
	if len(s.Holds) == 0 {
		return &emptyIndex
	}
	if s.cache == nil {
		return newIndex(s.Holds).refreshed()
	}
	s.cache.mu.Lock()
	defer s.cache.mu.Unlock()
	if s.cache.index == nil {
		s.cache.index = newIndex(s.Holds)
	}
	// All callers must use one result: merging is fast only for indexes that share their memory.
	s.cache.index = s.cache.index.refreshed()
	return s.cache.index
}

func newIndex(holds []Hold) *index {
	x := &index{}
	for _, h := range holds {
		if late, ok := h.(*LateHolds); ok {
			x.addOpen(map[*LateHolds]*Scope{late: &emptyScope})
			continue
		}
		scope := h.Scope()
		outer := scope.index()
		x.merge(outer)
		x.depth = max(x.depth, outer.depth+1)
		if id := scope.ID(); id != (ID{}) {
			x.entries = x.entries.with(indexEntry{key: indexKey{scope: id}})
			if caller := scope.callerID(); caller != id && caller != (ID{}) {
				x.entries = x.entries.with(indexEntry{key: indexKey{scope: caller}})
			}
		}
		if held, ok := h.(LockHold); ok {
			x.entries = x.entries.with(indexEntry{key: indexKey{lock: held.LockKey()}, hold: h, depth: outer.depth + 1})
		}
	}
	return x
}

// merge adds other to an index that is still being built.
func (x *index) merge(other *index) {
	x.entries = x.entries.union(other.entries, 0)
	x.depth = max(x.depth, other.depth)
	x.addOpen(other.open)
}

// addOpen adds the sets that x doesn't have yet. It modifies neither map, because other indexes share them.
func (x *index) addOpen(open map[*LateHolds]*Scope) {
	if len(x.open) == 0 {
		x.open = open
		return
	}
	for late := range open {
		if x.open[late] == nil {
			both := maps.Clone(open)
			maps.Copy(both, x.open)
			x.open = both
			return
		}
	}
}

// refreshed returns x with the holds that its open sets have gained, and without the sets that were closed.
func (x *index) refreshed() *index {
	for {
		var changed []*LateHolds
		for late, included := range x.open {
			if late.closed.Load() || late.Scope() != included {
				changed = append(changed, late)
			}
		}
		if len(changed) == 0 {
			return x
		}
		next := &index{entries: x.entries, depth: x.depth, open: maps.Clone(x.open)}
		for _, late := range changed {
			closed := late.closed.Load() // first, so that the scope of a closed set is final
			scope := late.Scope()
			next.merge(scope.index())
			next.open[late] = scope
			if closed {
				delete(next.open, late)
			}
		}
		x = next
	}
}

// LateHolds stands for the members that join a quorum's hold after its context was created. Through it, re-entry
// finds them even from a copy of the scope that was made before they joined. The zero value is empty and open.
type LateHolds struct {
	scope  atomic.Pointer[Scope]
	closed atomic.Bool
}

// Scope implements Hold. It returns a scope that all holds of the set enclose.
func (l *LateHolds) Scope() *Scope {
	if scope := l.scope.Load(); scope != nil {
		return scope
	}
	return &emptyScope
}

// Add adds holds to the set. Calls must not overlap, or follow Close.
func (l *LateHolds) Add(holds []Hold) {
	l.scope.Store(NewScope(slices.Concat(l.Scope().Holds, holds)...))
}

// Close records that the set is complete. Until then, every lookup in a nested scope has to check it.
func (l *LateHolds) Close() { l.closed.Store(true) }
