package replicas

import (
	"slices"
	"time"
)

// After a manual failover, a proxy such as HAProxy offers both primaries for some seconds. The need that was lowered for the new
// primary would let the old one grant. So for a while each batch counts, and nothing of the old primary is accepted.
//
// An operator may undo the failover. The old primary returns at once if its successor is its replica again. INFO doesn't tell the
// successor's address, so the old primary must have all its former replicas back.

const (
	// retirementTime is that while. It ends, because the old primary may return without some replica.
	retirementTime = 30 * time.Second
	// maxAddrs bounds the addresses of a tenure, because replicas that restart as pods get new ones.
	maxAddrs = 64
)

// tenure is what all counts of the latest primary have shown.
type tenure struct {
	firstOffset int64    // Count.Offset of the first
	replicas    []string // the addresses that have been online
}

func (t *tenure) note(c *Count) {
	for _, r := range c.Online {
		if !slices.Contains(t.replicas, r.Addr) {
			t.replicas = append(t.replicas[max(len(t.replicas)+1-maxAddrs, 0):], r.Addr)
		}
	}
}

// retirement is the latest primary that has been replaced.
type retirement struct {
	history string
	until   time.Time
	// replicas has the addresses of its former replicas. It is empty unless the promoted replica is known to be among them.
	replicas []string
}

func (r *Rule) retireLocked(history string, now time.Time) {
	r.retired = retirement{history: history, until: now.Add(retirementTime)}
	r.countAt = now
}

// noteSuccessionLocked retires a primary if c and the latest count show that one of them has succeeded the other. It ends the
// retirement if c shows that the failover has been undone.
func (r *Rule) noteSuccessionLocked(c *Count) {
	switch known := &r.count; {
	case !c.IsPrimary, known.History == "", c.History == "", c.History == known.History:
	case c.FormerHistory == known.History:
		r.retireLocked(known.History, c.RepliedAt)
		if r.hasListedLocked(c) {
			r.retired.replicas = slices.Clone(r.tenure.replicas)
		}
	case c.History == known.FormerHistory && c.History != r.retired.history:
		r.retireLocked(c.History, c.RepliedAt)
	case r.isRetiredLocked(c) && r.hasReturnedLocked(c):
		r.raiseLocked(max(r.need, len(r.retired.replicas)))
		r.retired = retirement{}
	}
}

// hasListedLocked reports whether the counts of the latest primary have listed its successor as a replica. The successor must have
// received a write that followed the first count, or the client may have started after the failover. The latest count must be
// recent and without a replica that synchronizes, or the successor may have come online since.
func (r *Rule) hasListedLocked(successor *Count) bool {
	wasCountedBefore := r.tenure.firstOffset+1 < successor.ForkOffset
	isRecent := successor.RepliedAt.Sub(r.count.AskedAt) < retirementTime
	return wasCountedBefore && isRecent && r.count.Listed == len(r.count.Online)
}

// hasReturnedLocked reports whether c, a count of the retired primary, shows that all its former replicas follow it again. A primary
// goes on listing a replica that is cut off. So each replica must have acknowledged since the successor last replied as a primary.
func (r *Rule) hasReturnedLocked(c *Count) bool {
	if r.state == Off || len(r.retired.replicas) == 0 || c.AskedAt.Sub(r.count.RepliedAt) < lagError {
		return false
	}
	for _, addr := range r.retired.replicas {
		follows := func(replica Replica) bool { return replica.Addr == addr && replica.Lag <= usualLag }
		if !slices.ContainsFunc(c.Online, follows) {
			return false
		}
	}
	return true
}

// isRetiredLocked reports whether c, which may be nil, is the count of a retired primary.
func (r *Rule) isRetiredLocked(c *Count) bool {
	return c != nil && c.History == r.retired.history && c.AskedAt.Before(r.retired.until)
}
