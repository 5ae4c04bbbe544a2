package wait

import (
	"slices"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/engine/sched"
)

// This file has what Request.IsCharge changes.

// dueAt returns the earliest time at which the first refused request is granted. It is in the past if that isn't known.
func (v *verdict) dueAt() time.Time { return v.sentAt.Add(v.bySize[v.refused].TTL) }

// tooLateError returns the error of a charge that can't be served before its deadline.
func (v *verdict) tooLateError(w *waiter, now time.Time) error {
	return &errs.NotAcquiredError{Name: w.Name, Remaining: max(v.bySize[v.refused].TTL-now.Sub(v.at), 0)}
}

// checkNewChargeLocked fails a newcomer that a recent refusal shows to be too late. It makes an older refusal be checked.
func (q *queue) checkNewChargeLocked(w *waiter, now time.Time) {
	switch {
	case !w.IsCharge || !q.last.isBlocked() || !w.Deadline.IsNear(q.last.dueAt(), 0):
	case now.Sub(q.last.at) < recentRefusal && q.blocksOthersLocked():
		q.endLocked(w, q.last.tooLateError(w, now))
	default:
		q.due = true
	}
}

// blocksOthersLocked reports whether the refused request is first, and stays there until it is due.
func (q *queue) blocksOthersLocked() bool {
	first := q.line.Any()
	return first != nil && first.Class == q.last.class && !first.Deadline.IsNear(q.last.dueAt(), q.needLocked())
}

// failLateChargesLocked ends the charges whose deadline is before the refused request is due.
func (q *queue) failLateChargesLocked(now time.Time) {
	due := q.last.dueAt()
	first := q.line.Any()
	if first == nil || !first.IsCharge {
		return
	}
	for ; first != nil && first.Class == q.last.class && first.Deadline.IsNear(due, 0); first = q.line.Any() {
		q.endLocked(first, q.last.tooLateError(first, now))
	}
	if due.Sub(now) < recentRefusal || !q.blocksOthersLocked() { // the former spares a fast queue the scan
		return
	}
	for _, w := range slices.AppendSeq(slices.Collect(q.line.Waiting(sched.AnySize)), q.line.PassedOver(sched.AnySize)) {
		if w.Deadline.IsNear(due, 0) {
			q.endLocked(w, q.last.tooLateError(w, now))
		}
	}
}

// isTooLateLocked reports whether a charge whose context has ended was only behind others. Without a reply so far,
// or with an overdue one, it may be an outage instead.
func (q *queue) isTooLateLocked(w *waiter, now time.Time) bool {
	isOverdue := q.state != idle && now.Sub(q.submittedAt) > q.loop.LaterAttemptTime()
	return w.IsCharge && w.Deadline.IsNear(now, 0) && !q.last.at.IsZero() && q.last.err == nil && !isOverdue
}
