package lock

import (
	"iter"
	"slices"
)

// member is an element of a roster. It leaves all its rosters by changing its own state.
type member interface {
	comparable
	isListed() bool
}

// roster is a list in order of insertion. It skips members that have left, and drops them lazily, so adding and
// leaving take amortized constant time. The zero value is empty.
type roster[T member] struct {
	members   []T
	compactAt int // length at which push drops the members that have left
}

func (r *roster[T]) push(m T) {
	r.trim()
	if len(r.members) > r.compactAt {
		r.remove(func(T) bool { return false })
	}
	r.members = append(r.members, m)
}

// moveToEnd makes m the newest member. It takes time for each member after it, or for all if it is none.
func (r *roster[T]) moveToEnd(m T) {
	for i, other := range slices.Backward(r.members) {
		if other == m {
			r.members = slices.Delete(r.members, i, i+1)
			break
		}
	}
	r.push(m)
}

// remove drops the members that match, in linear time.
func (r *roster[T]) remove(match func(T) bool) {
	r.members = slices.DeleteFunc(r.members, func(m T) bool { return !m.isListed() || match(m) })
	r.compactAt = 2*len(r.members) + 8
}

// trim drops the members that have left from both ends.
func (r *roster[T]) trim() {
	for n := len(r.members); n > 0 && !r.members[n-1].isListed(); n-- {
		r.members = slices.Delete(r.members, n-1, n)
	}
	for len(r.members) > 0 && !r.members[0].isListed() {
		r.dropFirst()
	}
}

// dropFirst drops the member that first has returned.
func (r *roster[T]) dropFirst() {
	clear(r.members[:1])
	r.members = r.members[1:]
}

// first returns the oldest member, or the zero value if there is none.
func (r *roster[T]) first() (m T) {
	if r.isEmpty() {
		return m
	}
	return r.members[0]
}

// last returns the newest member, or the zero value if there is none.
func (r *roster[T]) last() (m T) {
	if r.isEmpty() {
		return m
	}
	return r.members[len(r.members)-1]
}

func (r *roster[T]) isEmpty() bool {
	r.trim()
	return len(r.members) == 0
}

// all returns the members, oldest first. The loop's body must not call the roster; use list for that.
func (r *roster[T]) all() iter.Seq[T] {
	return func(yield func(T) bool) {
		for _, m := range r.members {
			if m.isListed() && !yield(m) {
				return
			}
		}
	}
}

// backward is all in reverse order.
func (r *roster[T]) backward() iter.Seq[T] {
	return func(yield func(T) bool) {
		for _, m := range slices.Backward(r.members) {
			if m.isListed() && !yield(m) {
				return
			}
		}
	}
}

// list returns a copy of the members, oldest first.
func (r *roster[T]) list() []T {
	if r.isEmpty() {
		return nil
	}
	return slices.Collect(r.all())
}

// rosters is a roster for each key. The zero value is empty.
type rosters[T member] struct{ byKey map[string]*roster[T] }

func (r *rosters[T]) push(key string, m T) {
	if r.byKey == nil {
		r.byKey = make(map[string]*roster[T])
	}
	if r.byKey[key] == nil {
		r.byKey[key] = &roster[T]{}
	}
	r.byKey[key].push(m)
}

// prune forgets a key if all its members have left.
func (r *rosters[T]) prune(key string) {
	if members := r.byKey[key]; members != nil && members.isEmpty() {
		delete(r.byKey, key)
	}
}

// get returns the roster of a key, or nil if it is empty.
func (r *rosters[T]) get(key string) *roster[T] {
	r.prune(key)
	return r.byKey[key]
}

// take removes and returns the members of a key.
func (r *rosters[T]) take(key string) []T {
	members := r.get(key)
	if members == nil {
		return nil
	}
	delete(r.byKey, key)
	return members.list()
}
