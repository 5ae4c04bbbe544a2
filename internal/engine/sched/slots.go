package sched

import "iter"

// noSize is the size of an empty slot.
const noSize = AnySize + 1

// The directions of a search.
const forward, backward = 1, -1

// slots is callers in order of insertion, searchable by size. Each operation takes amortized logarithmic time.
type slots[T Member] struct {
	length int
	used   int // slots, including those whose caller has left
	// nodes is a binary tree in an array: node i has the children 2i and 2i+1. Its second half is the slots, and every other
	// node has the least size of its children.
	nodes []node[T]
	first [2]node[T] // the array of nodes until a second caller arrives
}

type node[T Member] struct {
	size   int64
	caller T
}

// push appends a caller. It may change the slots of the others.
func (s *slots[T]) push(c T) {
	if s.length == 0 {
		s.used = 0
	}
	if s.nodes == nil {
		s.nodes = s.first[:]
	} else if s.used == len(s.nodes)/2 {
		s.compact()
	}
	c.caller().slot = s.used
	s.set(s.used, node[T]{c.caller().Size, c})
	s.used++
	s.length++
}

// remove removes a caller. The others keep their slots.
func (s *slots[T]) remove(c T) {
	s.set(c.caller().slot, node[T]{size: noSize})
	s.length--
}

// compact closes the gaps, and leaves at least as many free slots as there are callers.
func (s *slots[T]) compact() {
	capacity := 1
	for capacity < 2*s.length {
		capacity *= 2
	}
	old := s.nodes[len(s.nodes)/2:]
	s.length, s.used, s.nodes = 0, 0, make([]node[T], 2*capacity)
	for i := range s.nodes {
		s.nodes[i].size = noSize
	}
	for _, n := range old {
		if n.size != noSize {
			s.push(n.caller)
		}
	}
	clear(s.first[:])
}

func (s *slots[T]) set(slot int, n node[T]) {
	i := len(s.nodes)/2 + slot
	s.nodes[i] = n
	for i /= 2; i > 0; i /= 2 {
		s.nodes[i].size = min(s.nodes[2*i].size, s.nodes[2*i+1].size)
	}
}

func (s *slots[T]) smallest() int64 {
	if s.length == 0 {
		return noSize
	}
	return s.nodes[1].size
}

func (s *slots[T]) last() T { return s.find(s.used-1, backward, AnySize) }

// find returns the nearest caller of at most the given size, from a slot on in a direction.
func (s *slots[T]) find(slot, direction int, size int64) (none T) {
	if slot < 0 || slot >= s.used {
		return none
	}
	leaves := len(s.nodes) / 2
	far := (1 + direction) / 2 // far is the child that the search reaches last
	i := leaves + slot
	for ; s.nodes[i].size > size; i += direction { // the next subtree
		for i > 1 && i%2 == far {
			i /= 2
		}
		if i == 1 {
			return none
		}
	}
	for i < leaves {
		if i = 2*i + 1 - far; s.nodes[i].size > size {
			i += direction
		}
	}
	return s.nodes[i].caller
}

// all yields the callers of at most the given size. The loop's body must not call push.
func (s *slots[T]) all(direction int, size int64) iter.Seq[T] {
	return func(yield func(T) bool) {
		var none T
		slot := 0
		if direction == backward {
			slot = s.used - 1
		}
		for c := s.find(slot, direction, size); c != none; c = s.find(slot, direction, size) {
			if slot = c.caller().slot + direction; !yield(c) {
				return
			}
		}
	}
}
