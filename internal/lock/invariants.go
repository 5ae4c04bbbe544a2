package lock

import (
	"errors"
	"fmt"
	"sync/atomic"
)

var invariantChecks atomic.Bool

// EnableInvariantChecks makes every entry check its invariants at every entry.unlock, and panic on a
// violation. Tests and the simulation call it. Each check takes time linear in the entry's size.
func EnableInvariantChecks() { invariantChecks.Store(true) }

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
	if len(e.grants) > 0 && e.grants[0].state == grantLocal {
		return errors.New("Redis doesn't count the oldest grant") //nolint:staticcheck // a proper name
	}
	for _, g := range e.grants {
		if !g.isLive() {
			return errors.New("an ended grant is listed as live")
		}
	}
	for _, g := range e.lapsed {
		if g.isLive() {
			return errors.New("a live grant is listed as lapsed")
		}
	}
	for _, w := range e.waiters {
		if w.state != waiterWaiting {
			return fmt.Errorf("a waiter in the local queue is %v", w.state)
		}
	}
	for _, op := range e.pending {
		if err := op.checkWaiter(); err != nil {
			return err
		}
	}
	if e.active == nil && (len(e.waiters) > 0 || e.sending) {
		return errors.New("waiters or a sender without an activity")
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
