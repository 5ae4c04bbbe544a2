package replicas

import "time"

const (
	// firstHoldOff is how long a replica that has failed twice must keep up before it counts again. That time is four times as
	// long after each further failure, up to maxHoldOff.
	firstHoldOff, maxHoldOff = 10 * time.Second, 5 * time.Minute
	// relapseMemory is how long after its hold-off a failure is forgotten.
	relapseMemory = 2 * time.Minute
	// chronicAfter is how many failures a replica may recover from in time, before it is given up anyway.
	chronicAfter = 2
)

// relapses counts how often in a row the same replicas have failed. It tells replicas apart by those that were online at the time.
// So in a rolling restart each replica fails only once, and counts again before the primary's turn.
type relapses struct {
	roster    string
	failures  int
	expiresAt time.Time
}

// earlier returns how many failures precede one that happens now.
func (r *relapses) earlier(now time.Time, roster string) int {
	if roster != r.roster || now.After(r.expiresAt) {
		return 0
	}
	return r.failures
}

func (r *relapses) isChronic(now time.Time, roster string) bool {
	return r.earlier(now, roster) >= chronicAfter
}

// record adds a failure, and returns its hold-off.
func (r *relapses) record(now time.Time, roster string) (holdOff time.Duration) {
	earlier := r.earlier(now, roster)
	for range earlier {
		holdOff = min(max(4*holdOff, firstHoldOff), maxHoldOff)
	}
	*r = relapses{roster: roster, failures: earlier + 1, expiresAt: now.Add(holdOff + relapseMemory)}
	return holdOff
}
