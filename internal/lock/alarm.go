package lock

import "time"

// deadlockWarnAfter is after how much time a caller may wait for itself.
const deadlockWarnAfter = time.Second

// alarm is a timer, and when it rings.
type alarm struct {
	*time.Timer
	at time.Time
}

// ringAt has the name's alarm ring at a moment, unless it rings earlier anyway. That is one timer for all that may
// last long: a caller that is inside again (shortStay), a wait for a hold of this client (long), a change without an
// answer (Patience). Nearly all of these are over before their time. It needs mu.
func (n *name) ringAt(at time.Time) {
	if n.alarm == nil || at.Before(n.alarm.at) {
		n.stopAlarm()
		n.alarm = &alarm{time.AfterFunc(time.Until(at), func() { n.Tasks.Do(n.ring) }), at}
	}
}

// stopAlarm needs mu.
func (n *name) stopAlarm() {
	if n.alarm != nil {
		n.alarm.Stop()
		n.alarm = nil
	}
}

// ring sees to what is due, and sets the alarm for the rest.
func (n *name) ring() {
	n.mu.Lock()
	defer n.unlock()
	n.stopAlarm()
	now := time.Now()
	isDue := func(at time.Time) bool {
		if now.Before(at) {
			n.ringAt(at)
			return false
		}
		return !at.IsZero()
	}
	for _, w := range n.changes {
		if isDue(w.overdue) {
			w.overdue = time.Time{}
			w.done <- errOverdue
		}
	}
	for _, w := range n.line {
		if isDue(w.warnAt) {
			w.warnAt = time.Time{}
			n.warnItself(w)
		}
	}
	if len(n.line) > 0 && isDue(later(n.checkedAt, n.line[0].began).Add(n.Waits.Poll)) {
		n.checkedAt = now
		n.ringAt(now.Add(n.Waits.Poll))
		if n.keptOut(n.line[0]) {
			n.after = append(n.after, n.checkClosed)
		}
	}
	n.endMargins(now)
	for _, r := range n.in {
		if r.uncounted && isDue(r.since.Add(reentrySyncDelay)) {
			r.uncounted = false
			n.changed()
		}
	}
}

// checkClosed fails the waiters if the go-redis client was closed. Those behind a local hold send no
// command that would show it.
func (n *name) checkClosed() {
	if err := n.Runner.CheckClosed(n.key); err != nil {
		n.mu.Lock()
		defer n.unlock()
		n.refuseAll(err)
		n.changed()
	}
}
