package composite

import (
	"cmp"
	"container/heap"
	"container/list"
	"iter"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-go/holdfast/internal/engine/owner"
)

// holdSet is the holds of one composite. A composite of read locks can have thousands, so they are indexed by scope and
// by expiry. The zero value is empty.
type holdSet struct {
	mu      sync.Mutex // locked before the mutex of a hold
	all     list.List  // of *Hold, oldest first, like the other lists
	lastSeq uint64
	pruneAt int // length of all at which ended holds are removed

	nested map[owner.ID]*list.List // the holds that were acquired within a scope
	deep   list.List               // the holds that are nested too deeply to be in nested
	inner  map[owner.ID]*Hold      // by the scope of the hold's context
	due    dueHeap                 // the holds with a fixed lease
}

// maxIndexedDepth limits the entries that one hold has in holdSet.nested. Deeper holds are searched newest first,
// which is the order in which re-entries end.
const maxIndexedDepth = 16

// holdPlace is where a hold is in its holdSet, whose mutex guards it.
type holdPlace struct {
	seq      uint64 // grows with each hold; 0 while it isn't in the set
	scope    *owner.Scope
	inner    *owner.Scope // of its context; nil until it has one
	inAll    *list.Element
	inDeep   *list.Element
	inNested map[owner.ID]*list.Element
	dueAt    time.Time
	dueIndex int // in holdSet.due, plus 1; 0 if it isn't there
}

// add adds a hold that has just been acquired.
func (s *holdSet) add(g *Hold) {
	scope := owner.ScopeOf(g.ParentCtx)
	lineage, indexed := scope.Lineage(maxIndexedDepth)
	s.mu.Lock()
	s.pruneLocked()
	s.lastSeq++
	p := &g.place
	p.seq = s.lastSeq
	p.scope = scope
	p.inAll = s.all.PushBack(g)
	if !indexed {
		p.inDeep = s.deep.PushBack(g)
	}
	for _, id := range lineage {
		if s.nested[id] == nil {
			put(&s.nested, id, list.New())
		}
		put(&p.inNested, id, s.nested[id].PushBack(g))
	}
	if p.inner != nil {
		put(&s.inner, p.inner.ID(), g)
	}
	s.mu.Unlock()
	if g.FixedLease {
		s.checkAt(g, time.Time{}) // the next call finds out when it expires
	}
}

// put sets a key in a map that may be nil.
func put[V any](m *map[owner.ID]V, id owner.ID, v V) {
	if *m == nil {
		*m = make(map[owner.ID]V)
	}
	(*m)[id] = v
}

// pruneLocked removes the holds that have ended without Unlock, whenever the set has doubled.
func (s *holdSet) pruneLocked() {
	if s.all.Len() < s.pruneAt {
		return
	}
	for e := s.all.Front(); e != nil; {
		g := e.Value.(*Hold)
		e = e.Next()
		if g.allMembersEnded() {
			s.removeLocked(g)
		}
	}
	s.pruneAt = 2*s.all.Len() + 8
}

// setInnerScope records the scope of a hold's context.
func (s *holdSet) setInnerScope(g *Hold, scope *owner.Scope) {
	s.mu.Lock()
	defer s.mu.Unlock()
	g.place.inner = scope
	if g.place.seq > 0 {
		put(&s.inner, scope.ID(), g)
	}
}

// remove removes a hold, if it is in the set.
func (s *holdSet) remove(g *Hold) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if g.place.seq > 0 {
		s.removeLocked(g)
	}
}

func (s *holdSet) removeLocked(g *Hold) {
	p := &g.place
	s.all.Remove(p.inAll)
	if p.inDeep != nil {
		s.deep.Remove(p.inDeep)
	}
	for id, e := range p.inNested {
		s.nested[id].Remove(e)
		if s.nested[id].Len() == 0 {
			delete(s.nested, id)
		}
	}
	if p.inner != nil {
		delete(s.inner, p.inner.ID())
	}
	if p.dueIndex > 0 {
		heap.Remove(&s.due, p.dueIndex-1)
	}
	*p = holdPlace{}
}

// unlockTargets yields the holds that Unlock may release for a call from scope, in order of preference: those
// acquired within scope, and then those that enclose it, each newest first. The loop may change the set.
func (s *holdSet) unlockTargets(scope *owner.Scope) iter.Seq[*Hold] {
	return func(yield func(*Hold) bool) {
		for _, find := range []finder{s.nestedInLocked, s.enclosingLocked} {
			for g := range s.search(find, scope, ^uint64(0)) {
				if !yield(g) {
					return
				}
			}
		}
	}
}

// outerOf returns the hold that g has re-entered, or nil if there is none that is still held. It is older than g.
func (s *holdSet) outerOf(g *Hold) *Hold {
	scope := owner.ScopeOf(g.ParentCtx)
	s.mu.Lock()
	seq := g.place.seq
	s.mu.Unlock()
	isHeld := func(outer *Hold) bool { return !outer.Ending.Load() && !outer.ExpiresAt().IsZero() }
	if scope.Owner != nil { // first, because an owner re-enters its own latest hold
		for outer := range s.search(s.nestedInLocked, scope, seq) {
			if scope.Owner.Same(owner.From(outer.ParentCtx)) && isHeld(outer) {
				return outer
			}
		}
	}
	for outer := range s.search(s.enclosingLocked, scope, seq) {
		if isHeld(outer) {
			return outer
		}
	}
	return nil
}

// finder returns the newest hold that is related to scope in some way and has a sequence number below before. It
// returns nil if there is none.
type finder func(scope *owner.Scope, before uint64) *Hold

// search yields all holds that find finds below a sequence number, newest first. It doesn't hold the mutex while the loop runs.
func (s *holdSet) search(find finder, scope *owner.Scope, below uint64) iter.Seq[*Hold] {
	return func(yield func(*Hold) bool) {
		for before := below; ; {
			s.mu.Lock()
			g := find(scope, before)
			before = seqOf(g)
			s.mu.Unlock()
			if g == nil || !yield(g) {
				return
			}
		}
	}
}

// nestedInLocked is the finder of the holds that were acquired within scope.
func (s *holdSet) nestedInLocked(scope *owner.Scope, before uint64) (found *Hold) {
	if indexed := s.nested[scope.ID()]; indexed != nil {
		found = newest(indexed, 0, before, func(*Hold) bool { return true })
	}
	if g := newest(&s.deep, seqOf(found), before, func(g *Hold) bool { return g.place.scope.Within(scope) }); g != nil {
		return g
	}
	return found
}

// enclosingLocked is the finder of the holds from whose context scope derives.
func (s *holdSet) enclosingLocked(scope *owner.Scope, before uint64) (found *Hold) {
	scope = withoutOwner(scope)
	lineage, indexed := scope.Lineage(maxIndexedDepth)
	if !indexed {
		return newest(&s.all, 0, before, func(g *Hold) bool { return g.place.inner != nil && scope.Within(g.place.inner) })
	}
	for _, id := range lineage {
		if g := s.inner[id]; seqOf(g) > seqOf(found) && seqOf(g) < before {
			found = g
		}
	}
	return found
}

// newest returns the last matching hold of a list with a sequence number between after and before, or nil.
func newest(holds *list.List, after, before uint64, matches func(*Hold) bool) *Hold {
	for e := holds.Back(); e != nil; e = e.Prev() {
		switch g := e.Value.(*Hold); {
		case g.place.seq <= after:
			return nil
		case g.place.seq < before && matches(g):
			return g
		}
	}
	return nil
}

// seqOf returns the sequence number of g, or 0 if g is nil.
func seqOf(g *Hold) uint64 {
	if g == nil {
		return 0
	}
	return g.place.seq
}

// checkAt makes takeDue return g from the given time on.
func (s *holdSet) checkAt(g *Hold, at time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if g.place.seq > 0 && g.place.dueIndex == 0 {
		g.place.dueAt = at
		heap.Push(&s.due, g)
	}
}

// takeDue returns the holds whose time to be checked has come, oldest first, and cancels their checks.
func (s *holdSet) takeDue(now time.Time) (due []*Hold) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for len(s.due) > 0 {
		at := s.due[0].place.dueAt
		if now.Before(at) && now.Before(at.Round(0)) { // the monotonic clock stops during a suspension
			break
		}
		due = append(due, heap.Pop(&s.due).(*Hold))
	}
	slices.SortFunc(due, func(a, b *Hold) int { return cmp.Compare(a.place.seq, b.place.seq) })
	return due
}

// dueHeap implements heap.Interface. It orders holds by holdPlace.dueAt.
type dueHeap []*Hold

func (h dueHeap) Len() int           { return len(h) }
func (h dueHeap) Less(i, j int) bool { return h[i].place.dueAt.Before(h[j].place.dueAt) }

func (h dueHeap) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].place.dueIndex, h[j].place.dueIndex = i+1, j+1
}

func (h *dueHeap) Push(x any) {
	g := x.(*Hold)
	*h = append(*h, g)
	g.place.dueIndex = len(*h)
}

func (h *dueHeap) Pop() any {
	last := len(*h) - 1
	g := (*h)[last]
	*h = slices.Delete(*h, last, last+1)
	g.place.dueIndex = 0
	return g
}
