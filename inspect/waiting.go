package inspect

import (
	"slices"
	"time"
)

// Age returns the age of the oldest reported hold or permit, or 0 if there is none.
func (i Info) Age() time.Duration {
	if len(i.LongHolds) == 0 {
		return 0
	}
	return i.LongHolds[0].Age
}

// Waiting returns how many calls are known to wait, from the reports or from the queues in Redis.
// Each queued client counts as at least one call. The report of a client that has stopped reporting doesn't count.
func (i Info) Waiting() int { return max(i.waitingCalls(), i.QueuedClients) }

// waitingCalls returns the number of waiters that are reported or listed.
func (i Info) waitingCalls() int {
	reported := 0
	for _, w := range i.SlowWaits {
		if w.ReportAge < staleAfter {
			reported += w.Count
		}
	}
	return max(reported, i.QueueLen+len(i.Writers)+len(i.Readers))
}

// IsDeadlocked reports whether the name is part of a certain deadlock.
func (i Info) IsDeadlocked() bool {
	return slices.ContainsFunc(i.Deadlocks, func(d Deadlock) bool { return !d.Possible })
}

// NeverExpires reports whether a lock, or one of the permits, is held without expiry.
func (i Info) NeverExpires() bool {
	return i.IsLock() && i.Held() && i.TTL < 0 || slices.ContainsFunc(i.Permits, func(p Permit) bool { return p.Expires.IsZero() })
}

// HeldLongerThan reports whether a hold or permit is older than d, not counting holds that are expected to last (see
// [Call]).
func (i Info) HeldLongerThan(d time.Duration) bool {
	return slices.ContainsFunc(i.LongHolds, func(h LongHold) bool { return !h.Expected && h.Age > d })
}
