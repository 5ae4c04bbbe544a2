package lock

import (
	"cmp"
	"slices"
	"time"

	"github.com/holdfast-go/holdfast/internal/sched"
	"github.com/holdfast-go/holdfast/internal/task"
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
	case r.kind.Queue != nil && !r.kind.Queue.PerClient:
		return lineFair
	}
	return lineExclusive
}

// line is a local queue of waiters that share their attempts: a busy reply applies to all of them.
type line struct {
	id       lineID
	waiters  roster[*waiter] // in order of arrival; in lineFair only those with a ticket
	aside    roster[*waiter] // passed over because their deadline is near; in lineFair those without a ticket
	tries    roster[*waiter] // those among both that fail if the lock is busy
	len      int             // of waiters and aside
	blocking int             // how many of them are calls that wait

	nextAttempt time.Time // zero: at once
	lastSent    uint64    // number of its latest attempt
	lastReplied uint64    // number of its latest attempt that got a reply
	ticket      *ticket   // that all its waiters share; see Queue.PerClient

	client *clientTicket // of lineExclusive, once a caller has waited in it; it has that line's subscriptions

	// The subscription of lineReaders or lineFair.
	sub        sched.Subscription // nil until an attempt is busy
	channel    string             // of sub
	subscribed bool               // Redis has confirmed sub
}

// isEmpty reports whether the line has no waiters. l may be nil.
func (l *line) isEmpty() bool { return l == nil || (l.waiters.isEmpty() && l.aside.isEmpty()) }

// list returns a copy of its waiters. l may be nil.
func (l *line) list() []*waiter {
	if l == nil {
		return nil
	}
	return slices.Concat(l.aside.list(), l.waiters.list())
}

// anyWaiter returns its first waiter, or else one that was passed over, or nil.
func (l *line) anyWaiter() *waiter { return cmp.Or(l.waiters.first(), l.aside.first()) }

// next returns the waiter that gets the lock next, or nil: the first one that has at least need left until its
// deadline. If nobody has, it is the last one that was passed over. l may be nil.
func (l *line) next(now time.Time, need time.Duration) *waiter {
	if l == nil {
		return nil
	}
	for w := l.waiters.first(); w != nil; w = l.waiters.first() {
		if !w.req.deadline.IsNear(now, need) {
			return w
		}
		l.passOverFirst()
	}
	return l.aside.last()
}

// passOverFirst moves the first waiter aside.
func (l *line) passOverFirst() {
	l.aside.push(l.waiters.first())
	l.waiters.dropFirst()
}

func (l *line) attemptNow() { l.nextAttempt = time.Time{} }

// attemptAfter schedules the attempt that follows a busy reply: after interval, or when the key expires if that
// is earlier. An expiry publishes nothing.
func (l *line) attemptAfter(now time.Time, interval, ttl time.Duration) {
	if ttl >= 0 {
		interval = min(interval, ttl+time.Millisecond)
	}
	l.nextAttempt = now.Add(max(interval, time.Millisecond))
}

// signals returns the channels of its subscription that call for an attempt. Either may be nil, and so may l.
func (l *line) signals() (subscribed, notified <-chan struct{}) {
	switch {
	case l == nil || l.sub == nil:
		return nil, nil
	case l.subscribed:
		return nil, l.sub.Wake()
	}
	return l.sub.Ready(), l.sub.Wake()
}

// subscribeLocked makes l listen to channel, and to no other.
func (e *entry) subscribeLocked(l *line, channel string) {
	if l.sub == nil || l.channel != channel {
		e.unsubscribeLocked(l)
		l.sub, l.channel = e.svc.Waits.Subscribe(channel), channel
	}
}

func (e *entry) unsubscribeLocked(l *line) {
	if l.sub == nil {
		return
	}
	e.afterUnlockLocked(l.sub.Close)
	l.sub, l.subscribed = nil, false
}

// refreshLinesLocked handles the signals that have arrived, and cleans up after the lines in which nobody waits.
// The sender calls it between commands, so a notification is never older than the last reply.
func (e *entry) refreshLinesLocked() {
	for l := range e.active.waiters.allLines() {
		if l.blocking == 0 {
			e.unsubscribeLocked(l)
			e.active.tickets.leave(l.ticket)
			l.ticket = nil
			l.attemptNow()
		}
		if t := l.client; t != nil && l.blocking == 0 {
			t.Close()
		} else if t != nil && t.notified {
			t.notified = false
			l.attemptNow()
		}
		subscribed, notified := l.signals()
		if task.IsClosed(subscribed) {
			l.subscribed = true
			if !e.holdsBlockLocked(l.mode()) { // a release may have been missed until now
				l.attemptNow()
			}
		}
		select {
		case <-notified:
			l.attemptNow()
		default:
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
