package wait

import (
	"container/list"
	"math"
)

// noSize is the size of an empty slot. It is above that of any request.
const noSize = math.MaxInt64

// line is waiters in order of arrival. Each operation takes amortized logarithmic time. The zero value is empty.
type line struct {
	length int
	slots  []*waiter // nil where a waiter has left
	// smallest is a binary tree in an array: node i has the children 2i and 2i+1. Its second half has the size of
	// the request in each slot, and every other node has the minimum of its children.
	smallest []int64
	classes  map[Class]*list.List // of *waiter
}

// push appends a waiter. It may change the slots of the others.
func (l *line) push(w *waiter) {
	if len(l.slots) == len(l.smallest)/2 {
		l.compact()
	}
	l.length++
	l.place(w)
	if l.classes == nil {
		l.classes = make(map[Class]*list.List)
	}
	if l.classes[w.Class] == nil {
		l.classes[w.Class] = list.New()
	}
	w.line, w.inClass = l, l.classes[w.Class].PushBack(w)
}

// remove removes a waiter. The others keep their slots.
func (l *line) remove(w *waiter) {
	l.length--
	l.slots[w.slot] = nil
	l.setSize(w.slot, noSize)
	class := l.classes[w.Class]
	if class.Remove(w.inClass); class.Len() == 0 {
		delete(l.classes, w.Class)
	}
	w.line, w.inClass = nil, nil
}

// compact closes the gaps, and leaves at least as many free slots as there are waiters.
func (l *line) compact() {
	capacity := 1
	for capacity < 2*l.length {
		capacity *= 2
	}
	old := l.slots
	l.slots, l.smallest = make([]*waiter, 0, capacity), make([]int64, 2*capacity)
	for i := range l.smallest {
		l.smallest[i] = noSize
	}
	for _, w := range old {
		if w != nil {
			l.place(w)
		}
	}
}

func (l *line) place(w *waiter) {
	w.slot = len(l.slots)
	l.slots = append(l.slots, w)
	l.setSize(w.slot, w.Wanted)
}

func (l *line) setSize(slot int, size int64) {
	i := len(l.smallest)/2 + slot
	l.smallest[i] = size
	for i /= 2; i > 0; i /= 2 {
		l.smallest[i] = min(l.smallest[2*i], l.smallest[2*i+1])
	}
}

// smallestSize returns the size of the smallest request, or noSize if the line is empty.
func (l *line) smallestSize() int64 {
	if l.length == 0 {
		return noSize
	}
	return l.smallest[1]
}

// anySize makes find accept every waiter.
const anySize = noSize - 1

// find returns the first waiter from a slot on that wants at most size permits, or nil.
func (l *line) find(slot int, size int64) *waiter {
	if slot >= len(l.slots) {
		return nil
	}
	leaves := len(l.smallest) / 2
	i := leaves + slot
	for l.smallest[i] > size { // move to the next subtree on the right
		for i%2 == 1 {
			i /= 2
		}
		if i == 0 {
			return nil
		}
		i++
	}
	for i < leaves {
		if i *= 2; l.smallest[i] > size {
			i++
		}
	}
	return l.slots[i-leaves]
}

// firstOf returns the first waiter of a class, or nil.
func (l *line) firstOf(c Class) *waiter {
	if class := l.classes[c]; class != nil {
		return class.Front().Value.(*waiter)
	}
	return nil
}
