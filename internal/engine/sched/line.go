package sched

import (
	"iter"
	"math"
	"slices"
	"time"
)

// AnySize is at least the size of every Caller.
const AnySize = math.MaxInt64 - 1

// standing is where in a Line a caller is.
type standing uint8

const (
	absent standing = iota
	waiting
	passedOver
)

// Caller is what a Line knows about a call. The members of a Line embed it.
type Caller struct {
	Deadline Deadline
	// Size is how many permits it wants. It must not change while the caller is in a line.
	Size int64

	standing standing
	slot     int
}

func (c *Caller) caller() *Caller { return c }

// IsInLine reports whether the caller has joined a line, and not left it.
func (c *Caller) IsInLine() bool { return c.standing != absent }

// IsPassedOver reports whether the caller gets only what the waiting ones can't use.
func (c *Caller) IsPassedOver() bool { return c.standing == passedOver }

// Member is a pointer to a struct that embeds Caller.
type Member interface {
	comparable
	caller() *Caller
}

// Line decides who goes next among the callers of one client: those that wait, in order of arrival, and then those that
// were passed over. Of these the latest is first, because it tends to have the most time left.
//
// The zero value is empty, and a Line must not be copied after its first use. Its owner's mutex guards it. The body of a loop over a Line may call Leave, and in a loop over
// waiting callers also PassOver. A method that returns one caller returns nil if there is none.
type Line[T Member] struct {
	waiting, passed slots[T]
}

// Len returns the number of callers.
func (l *Line[T]) Len() int { return l.waiting.length + l.passed.length }

// Join makes c the last waiting caller.
func (l *Line[T]) Join(c T) {
	l.Leave(c)
	c.caller().standing = waiting
	l.waiting.push(c)
}

// JoinFront makes c the first waiting caller, in linear time.
func (l *Line[T]) JoinFront(c T) {
	others := slices.Collect(l.Waiting(AnySize))
	l.Join(c)
	for _, other := range others {
		if other != c {
			l.Join(other)
		}
	}
}

// PassOver moves c behind all waiting callers.
func (l *Line[T]) PassOver(c T) {
	l.Leave(c)
	c.caller().standing = passedOver
	l.passed.push(c)
}

// Leave removes c, if it is in the line.
func (l *Line[T]) Leave(c T) {
	switch c.caller().standing {
	case waiting:
		l.waiting.remove(c)
	case passedOver:
		l.passed.remove(c)
	case absent:
	}
	c.caller().standing = absent
}

// First returns the first waiting caller, whatever its deadline.
func (l *Line[T]) First() T { return l.waiting.find(0, forward, AnySize) }

// Last returns the last waiting caller.
func (l *Line[T]) Last() T { return l.waiting.last() }

// Any returns the first waiting caller, or else the first of the others. It passes nobody over.
func (l *Line[T]) Any() T {
	if l.waiting.length > 0 {
		return l.First()
	}
	return l.passed.last()
}

// FirstInTime returns the first caller that has at least need left until its deadline, and passes over those before it.
func (l *Line[T]) FirstInTime(now time.Time, need time.Duration) (none T) {
	for c := range l.InTime(now, need, AnySize) {
		return c
	}
	return none
}

// Next returns the caller that is served next: FirstInTime, or else the first of those that were passed over.
func (l *Line[T]) Next(now time.Time, need time.Duration) T {
	l.FirstInTime(now, need)
	return l.Any()
}

// Waiting yields the waiting callers of at most the given size, whatever their deadlines.
func (l *Line[T]) Waiting(size int64) iter.Seq[T] { return l.waiting.all(forward, size) }

// InTime is Waiting, but passes over the callers that have less than need left until their deadline.
func (l *Line[T]) InTime(now time.Time, need time.Duration, size int64) iter.Seq[T] {
	return func(yield func(T) bool) {
		for c := range l.Waiting(size) {
			if c.caller().Deadline.IsNear(now, need) {
				l.PassOver(c)
			} else if !yield(c) {
				return
			}
		}
	}
}

// PassedOver yields the other callers of at most the given size, in the order in which they are served.
func (l *Line[T]) PassedOver(size int64) iter.Seq[T] { return l.passed.all(backward, size) }

// Smallest returns the least size among the waiting callers, and among the others. It is above AnySize if there are none.
func (l *Line[T]) Smallest() (waiting, passedOver int64) {
	return l.waiting.smallest(), l.passed.smallest()
}
