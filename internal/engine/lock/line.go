package lock

import (
	"iter"
	"slices"
	"time"

	"github.com/holdfast-go/holdfast/internal/conn/throttle"
	"github.com/holdfast-go/holdfast/internal/engine/sched"
)

// lineID selects one of an entry's lines.
type lineID uint8

const (
	lineResume    lineID = iota // calls of Resume; each needs an attempt of its own
	lineExclusive               // plain, spin, fenced and write locks; an attempt serves one waiter
	lineReaders                 // an attempt serves all waiters
	lineFair                    // each waiter has a ticket; an attempt serves the first
	lineCount
)

// line returns the line in which a request waits.
func (r *request) line() lineID {
	switch {
	case r.isResume():
		return lineResume
	case r.kind.Mode == Read:
		return lineReaders
	case r.kind.isFair():
		return lineFair
	}
	return lineExclusive
}

// line is callers that share their attempts: a busy reply applies to all of them.
type line struct {
	sched.Line[*waiter] // in lineFair, those that wait have a ticket, and those that are passed over have none

	id       lineID
	tries    roster[*waiter] // those that fail if the lock is busy
	blocking int             // how many are calls that wait

	work        throttle.Work // of all its callers
	nextAttempt time.Time     // zero: at once
	lastSent    uint64        // number of its latest attempt
	lastReplied uint64        // number of its latest attempt that got a reply
	ticket      *ticket       // that all its waiters share; see Queue.PerClient

	contender sched.Contender // only lineExclusive uses it; it has that line's subscriptions
	poller    *sched.Poller   // of lineReaders or lineFair; see pollerLocked
	listener  *sched.Listener // of lineReaders or lineFair; nil until an attempt is busy
	notified  bool            // the sender has yet to handle a wakeup from either
}

// isEmpty reports whether the line has no waiters. l may be nil.
func (l *line) isEmpty() bool { return l == nil || l.Len() == 0 }

// list returns a copy of its waiters, the oldest first. l may be nil.
func (l *line) list() []*waiter {
	if l == nil {
		return nil
	}
	all := slices.Collect(l.PassedOver(sched.AnySize))
	slices.Reverse(all)
	return slices.AppendSeq(all, l.waiting())
}

// waiting yields those that aren't passed over.
func (l *line) waiting() iter.Seq[*waiter] { return l.Waiting(sched.AnySize) }

func (l *line) attemptNow() { l.nextAttempt = time.Time{} }

// attemptAllLocked makes an attempt due for every line.
func (e *entry) attemptAllLocked() {
	if e.active == nil {
		return
	}
	for l := range e.active.waiters.allLines() {
		l.attemptNow()
	}
}

// attemptAfter schedules the attempt that follows a busy reply: after interval, or when the key expires if that
// is earlier. An expiry publishes nothing.
func (l *line) attemptAfter(now time.Time, interval, ttl time.Duration) {
	if ttl >= 0 {
		interval = min(interval, ttl+sched.Rounding)
	}
	l.nextAttempt = now.Add(max(interval, sched.Rounding))
}

// pollerLocked returns the poller of the readers or of the fair line, which lasts as long as a caller waits there.
func (e *entry) pollerLocked(l *line) *sched.Poller {
	if l.poller == nil {
		l.poller = e.svc.Scheduler.NewPollerOn(e.id.key, e.notifier(l.id))
	}
	return l.poller
}

// disarm cancels the extra poll of l.
func (l *line) disarm() {
	l.poller.Disarm()
	l.contender.Disarm()
}

// subscribeLocked makes l listen to channel, and to no other.
func (e *entry) subscribeLocked(l *line, channel string) {
	if !l.listener.ListensTo(channel) {
		l.listener.Stop()
		l.listener = e.pollerLocked(l).Listen(channel)
	}
}

// notifier returns the function with which a line's polls and subscriptions make an attempt due.
func (e *entry) notifier(id lineID) func() {
	return func() {
		e.lock()
		defer e.unlock()
		l := e.lineLocked(id)
		if l == nil {
			return
		}
		l.notified = true
		if l.blocking > 0 { // also for a caller that joins before the sender has seen the line empty
			e.wakeSenderLocked()
		}
	}
}

// refreshLinesLocked handles the wakeups that have arrived, pauses the polls that a local hold makes useless, and cleans up after
// the lines in which nobody waits. The sender calls it between commands, so a notification is never older than the last reply.
func (e *entry) refreshLinesLocked() {
	for l := range e.active.waiters.allLines() {
		if l.blocking == 0 {
			l.poller.Disarm()
			l.listener.Stop()
			e.active.tickets.leave(l.ticket)
			l.poller = nil
			l.listener = nil
			l.ticket = nil
			l.contender.Close()
		}
		isBlockedLocally := e.holdsBlockLocked(l.mode())
		l.poller.SetPaused(isBlockedLocally)
		l.contender.SetPaused(isBlockedLocally)
		if l.blocking == 0 || l.notified {
			l.notified = false
			l.attemptNow()
		}
	}
}

// mode returns the mode that its waiters want. It doesn't apply to lineResume.
func (l *line) mode() Mode {
	if l.id == lineReaders {
		return Read
	}
	return Write
}
