package history

import (
	"maps"
	"slices"

	"github.com/anishathalye/porcupine"
)

// An open call takes effect in a model wherever it can. A call that never took effect needs no special case: it is
// ordered last, where nothing observes it.

// The models, by kind. A busy result is always legal, because a free lock may report busy, for example during a local
// handoff. Granting a held lock never is.
var models = map[Kind]porcupine.Model{
	Lock:      lockModel,
	Fair:      lockModel,
	Fenced:    lockModel,
	RW:        rwModel,
	Semaphore: semaphoreModel,
	Expirable: expirableModel,
	Latch:     latchModel,
}

// Model returns the model of a kind, partitioned by name. A limiter has none, because its behavior depends on time.
func Model(k Kind) (porcupine.Model, bool) {
	m, ok := models[k]
	return m, ok
}

// model builds a model with typed states.
func model[S any](init S, next func(S, step, answer) (bool, S), equal func(a, b S) bool) porcupine.Model {
	return porcupine.Model{
		Partition: byName,
		Init:      func() any { return init },
		Step: func(state, in, out any) (bool, any) {
			if out.(answer).outcome == Refused {
				return true, state
			}
			ok, s := next(state.(S), in.(step), out.(answer))
			return ok, s
		},
		Equal:             func(a, b any) bool { return equal(a.(S), b.(S)) },
		DescribeOperation: describe,
	}
}

// set is a small immutable set.
type set[T comparable] []T

func (s set[T]) with(v ...T) set[T] { return append(slices.Clone(s), v...) }

func (s set[T]) without(v T) (set[T], bool) {
	i := slices.Index(s, v)
	if i < 0 {
		return s, false
	}
	return slices.Delete(slices.Clone(s), i, i+1), true
}

// equal compares sets, ignoring order.
func (s set[T]) equal(o set[T]) bool {
	return len(s) == len(o) && !slices.ContainsFunc(s, func(v T) bool { return !slices.Contains(o, v) })
}

// locked is the state of a lock.
type locked struct {
	owner string
	holds int64
	taken set[int64] // open calls that took effect

	token int64  // the largest so far
	of    string // whose it is
}

// lockModel models a lock, which is reentrant unless its flavor says otherwise. It checks fencing tokens if there are
// any.
var lockModel = model(locked{}, func(s locked, in step, out answer) (bool, locked) {
	switch {
	case in.reset:
		s.token, s.of = 0, ""
		return true, s
	case in.undo:
		var took bool
		if s.taken, took = s.taken.without(in.id); took {
			s = s.released(in.owner)
		}
		return true, s
	}
	switch in.call {
	case Acquire:
		if s.holds > 0 && (s.owner != in.owner || in.flavor == NonReentrant) {
			return out.open(), s
		}
		if out.open() {
			s.taken = s.taken.with(in.id)
		} else if in.token != 0 {
			// A re-entry has the token of the enclosing hold. No two owners share a token.
			if in.token < s.token || in.token == s.token && s.of != in.owner {
				return false, s
			}
			s.token, s.of = in.token, in.owner
		}
		s.owner, s.holds = in.owner, s.holds+1
		return true, s
	case Release:
		return s.held(in.owner) > 0 || out.open(), s.released(in.owner)
	case IsLocked:
		return (out.value == 1) == (s.holds > 0) || in.loose && out.value == 1, s
	case HoldCount:
		return out.value == s.held(in.owner) || in.loose && out.value > s.held(in.owner), s
	}
	return false, s
}, func(a, b locked) bool {
	return a.owner == b.owner && a.holds == b.holds && a.token == b.token && a.of == b.of && a.taken.equal(b.taken)
})

func (s locked) held(owner string) int64 {
	if s.owner != owner {
		return 0
	}
	return s.holds
}

func (s locked) released(owner string) locked {
	if s.held(owner) == 0 {
		return s
	}
	if s.holds--; s.holds == 0 {
		s.owner = ""
	}
	return s
}

// shared is the state of a read-write lock: holds by owner.
type shared struct {
	writers, readers map[string]int64 // at most one writer
	taken            set[int64]
}

// more returns holds with n added to the count of owner. If the count would be negative, nothing changes.
func more(holds map[string]int64, owner string, n int64) (map[string]int64, bool) {
	if holds[owner]+n < 0 {
		return holds, false
	}
	holds = maps.Clone(holds)
	if holds == nil {
		holds = make(map[string]int64)
	}
	if holds[owner] += n; holds[owner] == 0 {
		delete(holds, owner)
	}
	return holds, true
}

// rwModel is the read-write lock.
var rwModel = model(shared{}, func(s shared, in step, out answer) (bool, shared) {
	switch {
	case in.reset:
		return true, s
	case in.undo:
		var took bool
		if s.taken, took = s.taken.without(in.id); took {
			if in.call == Acquire {
				s.writers, _ = more(s.writers, in.owner, -1)
			} else {
				s.readers, _ = more(s.readers, in.owner, -1)
			}
		}
		return true, s
	}
	var did bool
	writes := s.writers[in.owner] > 0
	switch in.call {
	case Acquire:
		others := len(s.readers)
		if in.loose && s.readers[in.owner] > 0 {
			others--
		}
		if did = len(s.writers) == 0 && others == 0 || writes; did {
			s.writers, _ = more(s.writers, in.owner, 1)
		}
	case Read:
		if did = len(s.writers) == 0 || writes; did {
			s.readers, _ = more(s.readers, in.owner, 1)
		}
	case Release:
		s.writers, did = more(s.writers, in.owner, -1)
	case ReadEnd:
		s.readers, did = more(s.readers, in.owner, -1)
	case HoldCount:
		return out.value == s.writers[in.owner] || in.loose && out.value > s.writers[in.owner], s
	case ReadCount:
		return out.value == s.readers[in.owner] || in.loose && out.value > s.readers[in.owner], s
	}
	if did && out.open() && (in.call == Acquire || in.call == Read) {
		s.taken = s.taken.with(in.id)
	}
	return did || out.open(), s
}, func(a, b shared) bool {
	return maps.Equal(a.writers, b.writers) && maps.Equal(a.readers, b.readers) && a.taken.equal(b.taken)
})
