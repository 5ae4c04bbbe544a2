package sched

import "time"

// Misses counts the turns that a waiter has missed. Its messages may be lost, late or uncounted, or its rivals may publish
// none. No refusal shows that, but Redis does: it has removed the waiter's ticket. The zero value has no misses.
type Misses struct {
	count  int
	lastAt time.Time
}

// Add records a miss.
func (m *Misses) Add(now time.Time) {
	m.count++
	m.lastAt = now
}

// Poll returns fast after a miss, and otherwise 0. That lasts only for one poll interval, because the name may stay held for
// hours. Each further miss doubles that time.
func (m *Misses) Poll(now time.Time, poll, fast time.Duration) time.Duration {
	if m.count == 0 || now.Sub(m.lastAt)>>(m.count-1) >= poll {
		return 0
	}
	return fast
}
