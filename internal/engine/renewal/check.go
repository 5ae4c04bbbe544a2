package renewal

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/holdfast-go/holdfast/internal/engine/lease"
	"github.com/holdfast-go/holdfast/watchdog"
)

// Check asks Redis every third of the client's lease whether a lock is still held, without renewing the lock.
//
// A watchdog of its own schedules and batches the checks. What it tracks is only a stand-in that never expires, so a
// check can't move the deadline of a hold, and a check without a reply ends nothing. The stand-in is lost when Redis
// says "not held". Its Holder must be a Checked.
type Check struct {
	watchdog.Lease
	unanswered atomic.Int32 // attempts in a row
}

// Checked is the Holder of a Check.
type Checked interface {
	Answered(hasReply bool) bool // by embedding the Check
	// Confirmed is called if an attempt that was sent at askedAt has found the lock held. It may call StopCheck.
	Confirmed(askedAt time.Time)
}

// maxCheckRetries is how often a check is retried at the pace of a renewal, which is for half a period. Further attempts
// are a period apart, because a fixed lease can outlast an outage of hours.
const maxCheckRetries = 8

// Answered records the outcome of an attempt, and reports whether the next attempt can wait for a whole period.
func (c *Check) Answered(hasReply bool) bool {
	if hasReply {
		c.unanswered.Store(0)
		return true
	}
	return c.unanswered.Add(1) > maxCheckRetries
}

// gatherShare is the part of a period for which overdue checks are gathered. It is the watchdog's shortest sleep.
const gatherShare = 64

// StartCheck starts c, whose first attempt is due a period after confirmedAt. If that has passed, it is sent at once. But if
// another such check has just begun, it waits a moment, so that a stream of them shares scripts.
func (s *Renewer) StartCheck(c *Check, confirmedAt time.Time) {
	now, period := time.Now(), s.cfg.Lease/3
	if gather := period / gatherShare; now.Sub(confirmedAt) > period-gather {
		if last := s.lastOverdueCheck.Swap(new(now)); last != nil && now.Sub(*last) < gather {
			confirmedAt = now.Add(gather - period)
		}
	}
	c.Extend(confirmedAt, lease.Max)
	s.Checks.Keep(&c.Lease)
}

// StopCheck ends c. The reply to an attempt in flight is ignored.
func (s *Renewer) StopCheck(c *Check) {
	c.Close()
	s.Checks.Stop(&c.Lease)
}

// runChecks is renewLeases for the watchdog of checks.
func (s *Renewer) runChecks(ctx context.Context, standIns []*watchdog.Lease) []watchdog.Result {
	results := s.renewFor(ctx, standIns, round{purpose: checking, durationOf: func(int) time.Duration { return lease.CheckOnly }})
	for i, l := range standIns {
		r, holder := &results[i], l.Holder.(Checked)
		if r.Verdict == watchdog.Renewed {
			holder.Confirmed(r.Asked)
		}
		if r.Verdict != watchdog.Gone && holder.Answered(r.Verdict == watchdog.Renewed) {
			r.Verdict = watchdog.Renewed
		}
	}
	return results
}
