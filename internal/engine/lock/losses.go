package lock

import (
	"sync"

	"github.com/holdfast-go/holdfast/internal/engine/owner"
)

// losses has the lost holds of a client that haven't been unlocked, because the error of Unlock(ctx) may be their caller's only
// sign of the loss. An ordinary release doesn't use it. The zero value is empty.
//
// A caller may never unlock, so it keeps two generations, and drops the older one when the newer is full.
type losses struct {
	mu           sync.Mutex // taken after entry.mu
	newer, older *lossGeneration
}

// lossGenerationSize is how many losses are at least remembered. Locker.Unlock states it.
const lossGenerationSize = 16_384

type lossGeneration struct {
	size  int
	byKey map[lossKey]map[*loss]struct{}
}

// lossKey identifies the losses of one side of a lock that were acquired in a scope. The zero scope stands for all that were
// acquired inside another hold, which Unlock also finds from the scopes around them.
type lossKey struct {
	lock  entryKey
	mode  Mode
	scope owner.ID
}

// loss is a lost hold. It doesn't refer to its grant, which would keep far more memory.
type loss struct {
	generation *lossGeneration // nil once it is unlocked
	key        lossKey
	scope      owner.Scope
	seq        uint64
	cause      error
}

// keys returns the keys under which l is stored.
func (l *loss) keys() []lossKey {
	if len(l.scope.Holds) == 0 {
		return []lossKey{l.key}
	}
	return []lossKey{l.key, {lock: l.key.lock, mode: l.key.mode}}
}

// add records that g is lost. It returns nil if only the hold or its own context can unlock g.
func (s *losses) add(g *grant) *loss {
	l := &loss{key: lossKey{g.entry.id, g.kind.Mode, g.scope.ID()}, scope: g.scope, seq: g.seq, cause: g.cause}
	if l.key.scope == (owner.ID{}) {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.newer == nil || s.newer.size >= lossGenerationSize {
		if s.older != nil {
			s.older.byKey = nil // a grant may still refer to it
		}
		s.newer, s.older = &lossGeneration{byKey: make(map[lossKey]map[*loss]struct{})}, s.newer
	}
	l.generation = s.newer
	s.newer.size++
	for _, key := range l.keys() {
		if s.newer.byKey[key] == nil {
			s.newer.byKey[key] = make(map[*loss]struct{})
		}
		s.newer.byKey[key][l] = struct{}{}
	}
	return l
}

// remove records that l, which may be nil, was unlocked.
func (s *losses) remove(l *loss) {
	if l != nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		l.removeLocked()
	}
}

// isUnlocked reports whether l, which may be nil, was removed or taken.
func (s *losses) isUnlocked(l *loss) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return l != nil && l.generation == nil
}

func (l *loss) removeLocked() {
	generation := l.generation
	if generation == nil {
		return
	}
	l.generation = nil
	generation.size--
	for _, key := range l.keys() {
		if delete(generation.byKey[key], l); len(generation.byKey[key]) == 0 {
			delete(generation.byKey, key)
		}
	}
}

// take removes and returns the latest loss that was acquired in scope, or else in a scope that is nested in it, or nil.
func (s *losses) take(lock entryKey, mode Mode, scope *owner.Scope) (latest *loss) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, key := range []lossKey{{lock, mode, scope.ID()}, {lock: lock, mode: mode}} {
		for _, generation := range []*lossGeneration{s.newer, s.older} {
			if generation == nil {
				continue
			}
			for l := range generation.byKey[key] {
				if (latest == nil || l.seq > latest.seq) && l.scope.Within(scope) {
					latest = l
				}
			}
		}
		if latest != nil {
			latest.removeLocked()
			break
		}
	}
	return latest
}
