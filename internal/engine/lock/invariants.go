package lock

import (
	"cmp"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/holdfast-go/holdfast/internal/base/reuse"
)

var invariantChecks atomic.Bool

// EnableInvariantChecks makes every entry check its invariants at every entry.unlock, and panic on a
// violation. Tests and the simulation call it. Each check takes time linear in the entry's size. It also calls reuse.Quarantine.
func EnableInvariantChecks() {
	invariantChecks.Store(true)
	reuse.Quarantine()
}

func (e *entry) mustBeConsistentLocked() {
	if err := e.checkInvariantsLocked(); err != nil {
		panic(fmt.Sprintf("lock %q: %v: %v", e.name, err, e))
	}
}

// checkInvariantsLocked returns the first invariant that the entry violates, or nil.
func (e *entry) checkInvariantsLocked() error {
	if e.isHeldLocked() && !e.claim.owned {
		return errors.New("grants without an owned claim")
	}
	if err := cmp.Or(e.checkGrantsLocked(), e.checkWaitersLocked()); err != nil {
		return err
	}
	for _, op := range e.pending {
		if err := op.checkWaiter(); err != nil {
			return err
		}
	}
	if e.active == nil && e.sending {
		return errors.New("a sender without an activity")
	}
	return nil
}

// checkGrantsLocked compares the counts of the grants and their leases with the grants themselves.
func (e *entry) checkGrantsLocked() error {
	var live, lapsed counts
	for g := range e.grants.all() {
		live[g.kind.Mode]++
		if g.lease.stopped || g.lease.users[g.kind.Mode] <= 0 {
			return errors.New("a live grant has a lease that doesn't count it")
		}
	}
	for _, g := range e.lapsed.grants() {
		lapsed[g.kind.Mode]++
		if g.isLive() {
			return errors.New("a live grant is listed as lapsed")
		}
	}
	if live != e.grants.live || lapsed != e.lapsed.counts() {
		return errors.New("the grants are miscounted")
	}
	return nil
}

// checkWaitersLocked checks that every waiter is in its line once, and that the fair line has only valid tickets.
func (e *entry) checkWaitersLocked() error {
	if e.active == nil {
		return nil
	}
	if len(e.active.waiters.list()) != e.active.waiters.len {
		return errors.New("the waiters are miscounted")
	}
	for _, w := range e.active.waiters.list() {
		if w.line.id != w.req.line() {
			return errors.New("a waiter has a line that has ended")
		}
	}
	if l := e.lineLocked(lineFair); l != nil {
		for w := range l.waiting() {
			if !w.ticket.isWanted() {
				return errors.New("a waiter in the fair line has no ticket")
			}
		}
	}
	return nil
}

// checkWaiter checks that the state of an operation's waiter matches the operation's kind.
func (op *pendingOp) checkWaiter() error {
	switch {
	case op.waiter == nil:
	case op.kind == opReenter && op.waiter.state == waiterReentering:
	case op.kind == opRollback && op.waiter.state == waiterUndoing:
	default:
		return fmt.Errorf("the waiter of a pending %v is %v", op.kind, op.waiter.state)
	}
	return nil
}
