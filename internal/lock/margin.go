package lock

import (
	"slices"
	"time"

	"github.com/holdfast-go/holdfast/internal/lease"
)

// The context of a hold ends one safety margin before its lease does, so that the holder has time to stop.
// Other clients wait for the key to expire. This client could release or take over its own key at once, so
// an expired hold stays in name.lapsed until the margin has passed: it blocks local waiters, and it is
// still counted in Redis.

// untilLeaseEnd returns the time until a hold's lease ends, safety margin included.
func (r *record) untilLeaseEnd(now time.Time) time.Duration {
	return r.lease.Left(now) + lease.Margin(r.lease.Duration())
}

// endMargins forgets the expired holds whose margin has passed, and sets the alarm for the others. It needs mu.
func (n *name) endMargins(now time.Time) {
	var last *record
	n.lapsed = slices.DeleteFunc(n.lapsed, func(r *record) bool {
		if left := r.untilLeaseEnd(now); left > 0 {
			n.ringAt(now.Add(left))
			return false
		}
		last = r
		return true
	})
	if last == nil {
		return
	}
	if !n.isHeld() && n.ours {
		n.ours = false
		outlasts := n.lasts.After(last.lease.Deadline().Add(lease.Margin(last.lease.Duration()) + deadlineSlack))
		if last.lease.Renew != nil || n.longest > last.lease.Duration() || outlasts { // else the key ends by itself now
			n.mayStand = now.Add(max(n.longest, n.Lease))
		}
	}
	n.changed()
}

// isHeld reports whether a hold is alive, or has expired less than its margin ago. It needs mu.
func (n *name) isHeld() bool { return len(n.in)+len(n.lapsed) > 0 }
