package lock

import (
	"iter"
	"slices"
)

// waiterSet is the waiters of an entry. Each is in one line. Indexes spare every event a scan of them.
type waiterSet struct {
	lines [lineCount]*line // nil until used
	len   int

	nested  []*siblings              // those that a grant encloses, and that may therefore re-enter out of turn
	byScope map[siblingKey]*siblings // the same groups
	byOwner rosters[*waiter]         // the others that have an explicit owner, by its ID

	toWarn, toWarnLater roster[*waiter] // see warnSlowWaitersLocked
}

// siblings are waiters with the same scope and mode. If the local holds block one of them, they block all.
type siblings struct {
	key     siblingKey
	waiters roster[*waiter]
}

type siblingKey struct {
	enclosing *grant // nil if only the owner has a grant
	owner     string
	mode      Mode
}

// allLines returns the lines that have been used.
func (s *waiterSet) allLines() iter.Seq[*line] {
	return func(yield func(*line) bool) {
		for _, l := range s.lines {
			if l != nil && !yield(l) {
				return
			}
		}
	}
}

// list returns a copy of all waiters, line by line.
func (s *waiterSet) list() (waiters []*waiter) {
	for l := range s.allLines() {
		waiters = append(waiters, l.list()...)
	}
	return waiters
}

// anyWaiter returns a waiter from the front of some line, or nil.
func (s *waiterSet) anyWaiter() *waiter {
	for l := range s.allLines() {
		if w := l.Any(); w != nil {
			return w
		}
	}
	return nil
}

// listWaiterLocked puts w at the end of its line.
func (e *entry) listWaiterLocked(w *waiter) {
	s := &e.active.waiters
	l := w.line
	w.state = waiterWaiting
	s.len++
	if w.req.blocks {
		l.blocking++
	}
	if w.req.blocks && l.id == lineExclusive {
		l.contender.AddCaller(w.Deadline, e.needBeforeAcquireLocked(), w.req.waitEnd())
	}
	switch {
	case l.id != lineFair:
		l.Join(w)
	case w.req.blocks:
		e.takeTicketLocked(w)
	default:
		l.PassOver(w)
	}
	if w.failsIfBusy() {
		l.tries.push(w)
	}
	if e.liveEnclosingLocked(&w.req.scope) != nil {
		e.nestWaiterLocked(w)
	} else if o := w.req.scope.Owner; o != nil {
		s.byOwner.push(o.ID(), w)
	}
}

// unlist updates the counts after w has left the state waiterWaiting.
func (s *waiterSet) unlist(w *waiter) {
	s.len--
	w.line.Leave(w)
	if w.req.blocks {
		w.line.blocking--
	}
	if o := w.req.scope.Owner; o != nil {
		s.byOwner.prune(o.ID())
	}
}

// nestWaiterLocked records that a grant encloses w.
func (e *entry) nestWaiterLocked(w *waiter) {
	s := &e.active.waiters
	key := siblingKey{enclosing: e.enclosing(&w.req.scope), mode: w.req.kind.Mode}
	if o := w.req.scope.Owner; o != nil {
		key.owner = o.ID()
	}
	if s.byScope == nil {
		s.byScope = make(map[siblingKey]*siblings)
	}
	if s.byScope[key] == nil {
		s.byScope[key] = &siblings{key: key}
		s.nested = append(s.nested, s.byScope[key])
	}
	s.byScope[key].waiters.push(w)
}

// pruneNested forgets the groups of siblings in which nobody waits.
func (s *waiterSet) pruneNested() {
	s.nested = slices.DeleteFunc(s.nested, func(group *siblings) bool {
		if group.waiters.isEmpty() {
			delete(s.byScope, group.key)
		}
		return group.waiters.isEmpty()
	})
}

// nestOwnersWaitersLocked records that the new grant g encloses the waiters of its explicit owner.
func (e *entry) nestOwnersWaitersLocked(g *grant) {
	if g.scope.Owner == nil || e.active == nil {
		return
	}
	for _, w := range e.active.waiters.byOwner.take(g.scope.Owner.ID()) {
		e.nestWaiterLocked(w)
		e.wakeSenderLocked()
	}
}

// waiterCountLocked returns the number of waiters in all lines.
func (e *entry) waiterCountLocked() int {
	if e.active == nil {
		return 0
	}
	return e.active.waiters.len
}

// lineLocked returns a line, or nil if it has never been used.
func (e *entry) lineLocked(id lineID) *line {
	if e.active == nil {
		return nil
	}
	return e.active.waiters.lines[id]
}
