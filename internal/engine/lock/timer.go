package lock

import (
	"time"

	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/watchdog"
)

// entryTimer is the one timer of an entry. Nearly everything that it guards ends before its time, so a timer
// per call would be wasted, and would take 20 % of the time with 64 contending goroutines.
type entryTimer struct {
	timer *time.Timer
	entry *entry
	at    time.Time
}

// setTimerLocked makes onTimer run at the given time, unless it runs earlier anyway.
func (e *entry) setTimerLocked(now, at time.Time) {
	if e.timer != nil && !at.Before(e.timer.at) {
		return
	}
	e.stopTimerLocked()
	e.timer = e.newTimer(at.Sub(now))
	e.timer.at = at
}

func (e *entry) stopTimerLocked() {
	if e.timer != nil && e.timer.timer.Stop() {
		e.table.spares.timers.Put(e.timer)
	}
	e.timer = nil
}

// onTimer handles everything that is due, and sets the timer for the rest.
func (e *entry) onTimer() {
	e.lock()
	defer e.unlock()
	now := time.Now()
	e.stopTimerLocked()
	e.timeOutOpsLocked(now)
	e.warnSlowWaitersLocked(now)
	e.scheduleClosedCheckLocked(now)
	e.endMarginsLocked(now)
	if e.limits != nil {
		e.expireLocked(now)
	}
	e.syncCountsLocked(now)
}

// scheduleClosedCheckLocked runs checkClosed once per poll interval while a local hold blocks the waiters.
func (e *entry) scheduleClosedCheckLocked(now time.Time) {
	if e.waiterCountLocked() == 0 {
		return
	}
	head := e.active.waiters.anyWaiter()
	poll := e.svc.Waits.Poll
	if at := task.Later(e.active.closedCheckAt, head.req.start).Add(poll); now.Before(at) {
		e.setTimerLocked(now, at)
		return
	}
	e.active.closedCheckAt = now
	e.setTimerLocked(now, now.Add(poll))
	if e.blockedLocallyLocked(head) {
		e.afterUnlockLocked(e.checkClosed)
	}
}

// checkClosed fails the waiters if the go-redis client was closed. Waiters behind a local hold send no
// command that would reveal it.
func (e *entry) checkClosed() {
	if err := e.svc.Runner.CheckClosed(e.id.key); err != nil {
		e.lock()
		defer e.unlock()
		e.failWaitersLocked(err)
		e.wakeSenderLocked()
	}
}

// LeaseEnded implements watchdog.Holder.
func (l *heldLease) LeaseEnded(_ *watchdog.Lease, cause error) {
	e := l.entry
	e.lock()
	defer e.unlock()
	now := time.Now()
	switch {
	case l.stopped: // its grants have ended already
	case isExpiry(cause):
		e.onLeaseExpiredLocked(now, l, cause)
		e.wakeSenderLocked()
	default:
		if e.transfer != nil {
			time.AfterFunc(l.Deadline().Sub(now), e.expire) // the watchdog has dropped this lease
		}
		e.onGoneLocked(now, cause)
	}
}

func (e *entry) expire() {
	e.lock()
	defer e.unlock()
	e.expireLocked(time.Now())
}
