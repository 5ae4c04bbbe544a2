package replicas

import "time"

// A client that was idle during a failover may wake during the failback, while both servers are primaries. Either one lacks a
// replica then, just as after a plain failover, and a new primary has no witnesses yet. Time alone would lower the need.
//
//   - If the client meets the successor of its primary, it listens for as long as if it knew the sentinels. A hello that names the
//     predecessor's address with a higher epoch means that the successor has been replaced. The number of subscribers to their channel
//     can't shorten that wait: sentinels reconnect when they switch, so it is 0 for a moment.
//   - If it meets the server that has returned, it retires the primary in between, which it has never seen.
//
// Silence doesn't prolong that wait, because the address may have moved for good to a server that has no sentinels, or soon won't.

// failback is the suspicion of a client that has met the successor of its primary right after a rest.
type failback struct {
	to    Hello // surveys.named of the predecessor
	until time.Time
}

func (f *failback) isSuspected(now time.Time) bool { return now.Before(f.until) }

// isShownBy reports whether h names the predecessor again.
func (f *failback) isShownBy(h Hello) bool {
	return f.isSuspected(h.HeardAt) && h.Primary == f.to.Primary && h.Epoch > f.to.Epoch
}

// followsRestLocked reports whether c is among the first counts after a rest. A client that has been trying for longer would
// have met a successor before its failback.
func (r *Rule) followsRestLocked(c *Count) bool { return c.AskedAt.Sub(r.wokeAt) < restTime }

// suspectFailbackLocked returns the suspicion that c, the first count of a new primary, calls for. It may be the zero value.
func (r *Rule) suspectFailbackLocked(c, previous *Count) failback {
	if c.FormerHistory != previous.History || r.surveys.named.Sentinel == "" || !r.followsRestLocked(c) {
		return failback{}
	}
	return failback{to: r.surveys.named, until: c.RepliedAt.Add(retirementTime)}
}
