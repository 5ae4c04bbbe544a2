package inspect

import (
	"slices"
	"time"

	"github.com/holdfast-go/holdfast/internal/engine/report"
)

// StalledAfter is the usual argument of [Info.IsStalled]. It is also how long holds must last before they count toward a
// possible [Deadlock].
const StalledAfter = 30 * time.Second

// IsStalled reports whether the name needs attention: it is part of a certain deadlock, it is held without expiry, or
// somebody waits for it and no hold has ended for longer than d. A name whose holders keep changing isn't stalled,
// however long its queue is. A watcher doesn't count as a waiter, and the leader of an election may hold its lock for
// any length of time.
//
// IsStalled infers from the reports that no hold has ended: the exclusive hold is older than d, or every read hold or
// permit is. A name is also stalled if one reader has kept a writer waiting for d. If ages are missing, the result is
// false; see [Info.MayBeStalled].
func (i Info) IsStalled(d time.Duration) bool {
	return i.IsDeadlocked() || i.NeverExpires() || i.hasWaiters() && i.turnover(d) == turnoverStopped
}

// MayBeStalled reports whether somebody waits for the name, and [Info.IsStalled] is false only because the reports lack
// the ages that would decide it.
func (i Info) MayBeStalled(d time.Duration) bool {
	return i.hasWaiters() && i.turnover(d) == turnoverUnknown && !i.IsStalled(d)
}

// AgeUnknown reports whether a holder or a permit is missing from the reports, so that [Info.Age] and
// [Info.HeldLongerThan] may underestimate the age. A hold can be missing because it is younger than two seconds,
// because it didn't fit into its client's report, or because its client has a different prefix or publishes no reports,
// like Redisson.
func (i Info) AgeUnknown() bool {
	reported := i.reportedCounts()
	return i.HolderCount > len(i.Holders) || i.PermitCount > len(i.Permits) ||
		slices.ContainsFunc(i.Holders, func(h Holder) bool { return h.isActive() && reported[report.Shorten(h.Owner)] == 0 }) ||
		slices.ContainsFunc(i.Permits, func(p Permit) bool { return reported[report.Text(p.ID)] == 0 })
}

// isActive reports whether h has neither released the lock nor expired.
func (h Holder) isActive() bool { return !h.Done && h.TTL != 0 }

// reportedCounts returns the number of reported holds of each holder or permit.
func (i Info) reportedCounts() map[report.Text]int64 {
	counts := make(map[report.Text]int64, len(i.LongHolds))
	for _, h := range i.LongHolds {
		counts[report.Text(h.Owner)] += int64(max(h.Count, 1))
	}
	return counts
}

// hasWaiters reports whether a live client waits. Unlike Waiting, it includes those that only listen, such as Redisson.
func (i Info) hasWaiters() bool {
	isAlive := func(w Waiter) bool { return w.Alive }
	return i.QueuedClients > 0 || i.Listeners > i.Watchers || i.QueueLen > len(i.Queue) ||
		slices.ContainsFunc(slices.Concat(i.Queue, i.Writers, i.Readers), isAlive) ||
		slices.ContainsFunc(i.SlowWaits, func(w SlowWait) bool { return w.ReportAge < staleAfter })
}

// turnover is what is known about whether a name changes hands.
type turnover int

const (
	// turnoverNormal means that a hold is recent or expected to last, or that there is none.
	turnoverNormal turnover = iota
	// turnoverUnknown means that all reported holds are old, but others may not be.
	turnoverUnknown
	// turnoverStopped means that the name hasn't changed hands.
	turnoverStopped
)

// turnover judges the last d.
func (i Info) turnover(d time.Duration) turnover {
	isShared := i.Mode == read || i.PermitCount > 0
	hasOldWait := slices.ContainsFunc(i.SlowWaits, func(w SlowWait) bool { return w.Age > d && w.ReportAge < staleAfter })
	switch {
	case i.HeldLongerThan(d) && (!isShared || i.Mode == read && hasOldWait):
		return turnoverStopped // the waiter needs the oldest hold to end, whatever younger ones do
	case isShared && i.HoldEnded, slices.ContainsFunc(i.LongHolds, func(h LongHold) bool { return h.Expected || h.Youngest <= d }):
		return turnoverNormal
	case i.AgeUnknown():
		return turnoverUnknown
	case i.Kind == Semaphore && i.Value <= 0 && hasOldWait: // nothing records its holders
		return turnoverUnknown
	case len(i.LongHolds) == 0:
		return turnoverNormal
	case i.hasReaderOfUnknownAge(), i.Value > 0: // a free permit may be on its way to a waiter
		return turnoverUnknown
	}
	return turnoverStopped
}

// hasReaderOfUnknownAge reports whether a client has more read holds than its report gives ages for. All readers of a
// client share one holder ID.
func (i Info) hasReaderOfUnknownAge() bool {
	reported := i.reportedCounts()
	return slices.ContainsFunc(i.Holders, func(h Holder) bool { return h.isActive() && h.Count > reported[report.Shorten(h.Owner)] })
}
