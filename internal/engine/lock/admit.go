package lock

import (
	"slices"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
)

// maxDepth is the largest number of nested holds of one lock.
const maxDepth = 10_000

// checkAdmissionLocked returns an error if a new call may neither get a grant nor wait for one. parent and
// grantable come from canGrantLocked.
func (e *entry) checkAdmissionLocked(now time.Time, req *request, parent *grant, grantable bool) error {
	switch {
	case req.nonReentrant && parent != nil:
		return errs.ErrReentry
	case e.grants.chainCounts(parent).total() >= maxDepth:
		return errs.Invalid("lock %s: the caller has %d nested holds of it, which is the limit: look for an endless recursion, a missing Unlock, or many readers that share one explicit owner",
			errs.Quote(e.name), maxDepth)
	case grantable:
		return nil
	case !req.blocks:
		return e.errBusyLocallyLocked(now, req)
	case e.upgradesLocked(req) && e.active != nil && slices.ContainsFunc(e.active.waiters.nested, e.upgradesAnyLocked):
		return errs.ErrUpgrade // each would wait for the other's read hold
	}
	return nil
}

// upgradesLocked reports whether a caller that has a read hold wants to write.
func (e *entry) upgradesLocked(req *request) bool {
	return req.kind.Mode == Write && e.grants.chainCounts(e.liveEnclosingLocked(&req.scope))[Read] > 0
}

func (e *entry) upgradesAnyLocked(group *siblings) bool {
	w := group.waiters.first()
	return w != nil && e.upgradesLocked(&w.req)
}

// grantInMemoryLocked grants a request that no local hold blocks without a command. It returns nil if it can't.
func (e *entry) grantInMemoryLocked(now time.Time, req *request, parent *grant) *grant {
	switch {
	case parent != nil:
		return e.reenterLocallyLocked(now, req, parent)
	case e.active != nil && e.active.awaitsReply:
		// Join in memory only while a command is in flight. Otherwise an acquire costs no more than the update for joining.
		return e.joinReadersLocked(now, req)
	}
	return nil
}

// admitLocked decides what needs no reply: it grants re-entries, and fails the waiters that can't succeed. It
// returns a nested waiter that needs an acquire, or nil.
func (e *entry) admitLocked(now time.Time) (reentrant *waiter) {
	waiters := &e.active.waiters
	for _, group := range waiters.nested {
		if w := e.admitSiblingsLocked(now, group); reentrant == nil {
			reentrant = w
		}
	}
	waiters.pruneNested()
	for l := range waiters.allLines() {
		e.failTriesLocked(now, l)
	}
	if reentrant != nil && (reentrant.state != waiterWaiting || e.blockedLocallyLocked(reentrant)) {
		return nil // another group has re-entered since
	}
	return reentrant
}

// admitSiblingsLocked is admitLocked for one group. It stops at the first waiter that has to wait.
func (e *entry) admitSiblingsLocked(now time.Time, group *siblings) (reentrant *waiter) {
	for w := group.waiters.first(); w != nil; w = group.waiters.first() {
		switch parent, grantable, err := e.recheckWaiterLocked(now, w); {
		case err != nil:
			e.failWaiterLocked(w, err)
		case !grantable || parent == nil || w.req.isResume():
			return nil
		case e.canReenterLocked(&w.req):
			e.reenterLocked(now, w, parent)
		default:
			return w
		}
	}
	return nil
}

// failTriesLocked fails the waiters of l that don't wait any longer, if a local hold blocks them.
func (e *entry) failTriesLocked(now time.Time, l *line) {
	if !e.isHeldLocked() {
		return
	}
	for _, w := range l.tries.list() {
		if _, _, err := e.recheckWaiterLocked(now, w); err != nil {
			e.failWaiterLocked(w, err)
		}
	}
}

// recheckWaiterLocked is canGrantLocked for a queued waiter. The error says why the waiter must fail now.
func (e *entry) recheckWaiterLocked(now time.Time, w *waiter) (parent *grant, grantable bool, err error) {
	req := &w.req
	parent, grantable, err = e.canGrantLocked(&req.scope, req.kind.Mode)
	switch {
	case parent != nil && req.nonReentrant:
		err = errs.ErrReentry
	case err != nil:
	case !grantable && w.failsIfBusy():
		err = e.errBusyLocallyLocked(now, req)
	case grantable && parent != nil && req.isResume() && req.kind.Mode == Write:
		// This client holds the lock through parent, so the handle can't still hold it exclusively.
		err = e.errBusyLocallyLocked(now, req)
	}
	return parent, grantable, err
}

// blockedLocallyLocked reports whether w waits for a hold of this client rather than for Redis.
func (e *entry) blockedLocallyLocked(w *waiter) bool {
	if w.state == waiterReentering || w.state == waiterUndoing {
		return false
	}
	_, grantable, _ := e.canGrantLocked(&w.req.scope, w.req.kind.Mode)
	return !grantable
}

// holdsBlockLocked reports whether the local holds block a call that none of them encloses.
func (e *entry) holdsBlockLocked(mode Mode) bool {
	if mode == Read {
		return e.holdsLocked()[Write] > 0
	}
	return e.isHeldLocked()
}
