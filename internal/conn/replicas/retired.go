package replicas

import "time"

// After a manual failover, a proxy such as HAProxy offers both primaries for some seconds. The need that was lowered for the new
// primary would let the old one grant. So for a while each batch counts, and nothing of the old primary is accepted.

// retirementTime is that while. It ends, because an operator may return to the old primary.
const retirementTime = 30 * time.Second

// retirement is the latest primary that has been replaced.
type retirement struct {
	history string
	until   time.Time
}

func (r *Rule) retireLocked(history string, now time.Time) {
	r.retired, r.countAt = retirement{history, now.Add(retirementTime)}, now
}

// noteSuccessionLocked retires a primary if c and the latest count show that one of them has succeeded the other.
func (r *Rule) noteSuccessionLocked(c *Count) {
	switch known := &r.count; {
	case !c.IsPrimary, known.History == "", c.History == "", c.History == known.History:
	case c.FormerHistory == known.History:
		r.retireLocked(known.History, c.RepliedAt)
	case c.History == known.FormerHistory && c.History != r.retired.history:
		r.retireLocked(c.History, c.RepliedAt)
	case c.FormerHistory != "" && r.followsRestLocked(c) && !c.AskedAt.Before(r.retired.until): // see failback.go
		r.retireLocked(c.FormerHistory, c.RepliedAt)
	}
}

// isRetiredLocked reports whether c, which may be nil, is the count of a retired primary.
func (r *Rule) isRetiredLocked(c *Count) bool {
	return c != nil && c.History == r.retired.history && c.AskedAt.Before(r.retired.until)
}
