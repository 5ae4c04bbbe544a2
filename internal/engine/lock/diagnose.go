package lock

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/engine/hold"
	"github.com/holdfast-go/holdfast/internal/engine/owner"
	"github.com/holdfast-go/holdfast/internal/engine/report"
)

// deadlockWarnAfter is how long a waiter is blocked by a local hold before that is logged, if something suggests that the
// hold is its own. Otherwise the holder is nearly always another request, and the warning waits until report.Stuck.
const deadlockWarnAfter = time.Second

// warnSlowWaitersLocked warns about the waiters that look stuck behind a local hold.
func (e *entry) warnSlowWaitersLocked(now time.Time) {
	if e.active == nil {
		return
	}
	toWarn := &e.active.waiters.toWarn
	toWarnLater := &e.active.waiters.toWarnLater
	for w := toWarn.first(); w != nil; w = toWarn.first() {
		if at := w.req.start.Add(deadlockWarnAfter); now.Before(at) {
			e.setTimerLocked(now, at)
			break
		}
		toWarn.dropFirst()
		if g := e.lastingBlockerLocked(w); g != nil && e.liveEnclosingLocked(&w.req.scope) == nil {
			toWarnLater.push(w)
		} else if g != nil {
			e.warnSelfDeadlockLocked(w, g.callSite, anotherHoldMessage)
		}
	}
	for w := toWarnLater.first(); w != nil; w = toWarnLater.first() {
		if at := w.req.start.Add(report.Stuck); now.Before(at) {
			e.setTimerLocked(now, at)
			break
		}
		toWarnLater.dropFirst()
		if g := e.lastingBlockerLocked(w); g != nil {
			e.warnSelfDeadlockLocked(w, g.callSite, anotherHoldMessage)
		}
	}
}

// warnLeavingWaiterLocked warns about a waiter that gives up after at least 1 s and before report.Stuck, if the hold that has
// blocked it looks like its own: the hold is at least 10 s old and no cooldown, or the waiter's deadline passes when the holder's
// context has ended too. cancelErr is as for cancelWaiterLocked.
func (e *entry) warnLeavingWaiterLocked(now time.Time, w *waiter, cancelErr error) {
	isAtDeadline := errors.Is(cancelErr, context.DeadlineExceeded)
	givesUp := w.req.blocks && !errors.Is(cancelErr, errs.ErrClosed) // a quorum cancels its members when its Wait ends
	if w.state != waiterWaiting || w.isWarnedOf || !givesUp || now.Sub(w.req.start) < deadlockWarnAfter {
		return
	}
	// With messages of their own, these don't suppress the warning about a call that stays blocked at that line.
	switch g := e.lastingBlockerLocked(w); {
	case g == nil:
	case isAtDeadline && task.IsClosed(g.callerDone): // the hold lasts although its context has ended too
		e.warnSelfDeadlockLocked(w, g.callSite, anotherHoldMessage+"; this call has reached its deadline")
	case now.Sub(g.since) >= report.Stuck && !g.mayBeCooldown(): // the holder may be repeating this call
		e.warnSelfDeadlockLocked(w, g.callSite, anotherHoldMessage+"; an attempt has given up")
	}
}

// mayBeCooldown reports whether g may be a fixed lease that is left to expire. No work has asked for its context then.
func (g *grant) mayBeCooldown() bool {
	return g.lease != nil && !g.lease.isRenewed() && !g.lease.fixed.isWatched
}

// lastingBlockerLocked returns a local hold that has blocked w for its whole wait, or nil. A call that waits for its own
// hold has one. Under ordinary contention, the blocking hold changes.
func (e *entry) lastingBlockerLocked(w *waiter) *grant {
	if e.grants.len() == 0 {
		return nil
	}
	if !e.blockedLocallyLocked(w) && !e.active.contention.isBehindWriter(&w.req) {
		return nil
	}
	g := e.grants.first()
	if e.liveEnclosingLocked(&w.req.scope) != nil { // the holds around w don't block it
		g = e.grants.last()
	}
	if g.since.After(w.req.start) {
		return nil
	}
	return g
}

// warnSelfDeadlockLocked logs that a waiter may be waiting for a hold that can't end until it returns. message is
// for a waiter outside all holds of the lock.
func (e *entry) warnSelfDeadlockLocked(w *waiter, blocker hold.CallSite, message string) {
	req := &w.req
	if req.role == hold.Standing { // a candidate or a job is meant to wait for its rivals
		return
	}
	inside := e.liveEnclosingLocked(&req.scope)
	waits := req.callSite
	if inside == nil {
		w.isWarnedOf = true
		e.afterUnlockLocked(func() {
			e.svc.Notify.WarnAboutCode(waits, message, "name", e.name, "held", blocker, "waits", waits)
		})
		return
	}
	// A harmless wait of a second may have used up this line's warning. The call then needs the record of a slow wait.
	w.isWarnedOf = e.svc.Notify.Repeats.IsDue(itselfMessage, waits.String())
	e.afterUnlockLocked(func() {
		e.svc.Notify.WarnAboutCode(waits, itselfMessage, "name", e.name, "inside", inside.callSite, "held", blocker, "waits", waits)
	})
}

// isExplainedLocked reports whether a warning of the last hour says what w waits for. That warning may have been about an
// earlier call at the same line.
func (e *entry) isExplainedLocked(w *waiter) bool {
	if !w.isWarnedOf || e.lastingBlockerLocked(w) == nil {
		return false
	}
	line := w.req.callSite.String()
	return !e.svc.Notify.Repeats.IsDue(anotherHoldMessage, line) || !e.svc.Notify.Repeats.IsDue(itselfMessage, line)
}

const (
	anotherHoldMessage = "holdfast: waiting for another hold of this process: if that holder waits for this call, pass the call its Hold.Context(); " +
		"if the holder has finished, its Unlock is missing; ignore this if the holder is another request that is only slow"
	itselfMessage = "holdfast: waiting for itself? this call's context derives from an earlier hold of the lock, not from the latest one: " +
		"if the call is nested in the latest hold, use that hold's Context(); ignore this if goroutines are taking turns inside the earlier hold"
)

// HeldByThisProcess returns the note of a busy error that a hold of the caller's own client has caused. The line at which that
// hold was taken also shows a missing Unlock.
func HeldByThisProcess(taken hold.CallSite) string {
	return "this process holds the lock: if this call is nested in that hold, it needs the hold's Context(); the hold was taken at " + taken.String()
}

// deadlockHintLocked explains why a call may have been blocked by its own hold. It returns "" if the client has no hold.
func (e *entry) deadlockHintLocked(scope *owner.Scope) string {
	if e.grants.len() == 0 {
		return ""
	}
	g := e.liveEnclosingLocked(scope)
	if g == nil {
		return HeldByThisProcess(e.grants.first().callSite)
	}
	return fmt.Sprintf("this call's context derives from the hold of %s taken at %s, not from the latest one, taken at %s: "+
		"if this call is nested in the latest hold, use that hold's Context()",
		errs.Quote(e.name), g.callSite, e.grants.last().callSite)
}
