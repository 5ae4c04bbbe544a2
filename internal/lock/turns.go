package lock

import (
	"time"

	"github.com/holdfast-go/holdfast/internal/sched"
)

// Clients take turns with a contended lock. A client keeps it for a time slice. If its release then notifies other
// clients, it yields: it makes no attempt until it has seen as many releases as there were clients. Without that
// the nearest client, or the first that Redis notifies, would always win.
//
// A subscriber may not want the lock, so a yield also ends when the lock stays free for a while. That is a miss.
// A client for which that while is too brief asks for priority instead (priority.go).

// minYield is how long a free lock is left to others, in addition to two round trips.
const minYield = 2 * time.Millisecond

// ownSubscription is what a yield knows about this client's subscription to the lock's channel.
type ownSubscription uint8

const (
	ownSettled  ownSubscription = iota // it isn't among the turns, and the next notification is another client's
	ownExpected                        // the next notification is that of this client's own release
	ownUnknown                         // a subscription that outlived its waiter may be among the turns
)

// turns is how a client shares a lock with other clients. It is zero unless the last release notified one.
type turns struct {
	sliceEnd   time.Time // of a slice that continues if this client comes back at once; else zero
	releasedAt time.Time

	left    int           // releases of other clients that end the yield; 0 unless yielding
	wait    time.Duration // how long the lock may stay free during the yield
	until   time.Time     // no attempt is made before then
	takenAt time.Time     // when the lock was last known to be held
	own     ownSubscription

	missed bool // the last yield was a miss, so the next comes only after a whole slice
}

// release describes a confirmed release of an exclusive lock.
type release struct {
	others     int // subscribers of other clients
	own        ownSubscription
	sliceEnd   time.Time
	hasWaiters bool // callers of this client wait for the lock
}

// newRelease describes a release that notified the given number of subscribers. l is the exclusive line, or nil.
func newRelease(subscribers int, l *line, sliceEnd time.Time) release {
	r := release{others: subscribers - 1, sliceEnd: sliceEnd, hasWaiters: !l.isEmpty()}
	switch {
	case l == nil || l.sub == nil:
		r.others, r.own = subscribers, ownUnknown
	case l.subscribed:
		r.own = ownExpected
		if subscribers == 0 { // this client isn't counted, as on some clusters, so others may not be either
			r.others = 1
		}
	}
	return r
}

// isContended reports whether the last release notified another client.
func (t *turns) isContended() bool { return !t.releasedAt.IsZero() }

// onReleased begins a yield, if it is the other clients' turn.
func (t *turns) onReleased(now time.Time, r release, roundTrip time.Duration) {
	if r.others <= 0 {
		*t = turns{}
		return
	}
	othersHeld := t.takenAt.After(t.releasedAt)
	t.releasedAt, t.takenAt, t.sliceEnd = now, now, r.sliceEnd
	overrun := now.Sub(r.sliceEnd)
	if overrun < 0 && (t.missed || !r.hasWaiters && !othersHeld) {
		return
	}
	t.wait = min(minYield+max(overrun, 0)/10, priorityWait) + 2*roundTrip // after a long hold, waiting costs little
	t.left, t.until, t.own, t.sliceEnd = r.others, now.Add(t.wait), r.own, time.Time{}
}

// onNotified counts a release.
func (t *turns) onNotified(now time.Time) {
	switch {
	case t.left == 0:
	case t.own == ownExpected:
		t.own = ownSettled
	case t.left > 1:
		t.left--
		t.takenAt, t.until = now, now.Add(t.wait)
	default:
		t.stopYielding()
		t.onOthersHeld(now)
	}
}

// onSubscribed corrects the number of turns when the client subscribes during a yield. existed means that the
// subscription was confirmed at once.
func (t *turns) onSubscribed(existed bool) {
	if existed && t.own == ownUnknown {
		if t.left--; t.left == 0 {
			*t = turns{}
		}
	}
	t.own = ownSettled
}

func (t *turns) onUnsubscribed() {
	if t.own == ownExpected {
		t.own = ownSettled
	}
}

// onOthersHeld records that another client holds the lock, or has just released it.
func (t *turns) onOthersHeld(now time.Time) {
	t.takenAt, t.sliceEnd, t.missed = now, time.Time{}, false
}

// onFirstWaiter ends a yield whose time has passed while no caller of this client waited. That is no miss.
func (t *turns) onFirstWaiter(now time.Time) {
	if !now.Before(t.until) {
		t.stopYielding()
	}
}

func (t *turns) stopYielding() { t.left, t.until = 0, time.Time{} }

// isYielding reports whether blocking waiters leave the lock to other clients now.
func (t *turns) isYielding(now time.Time) bool { return now.Before(t.until) }

// deniesFinalTry reports whether a wait that began at start and has timed out fails without another attempt. Under
// overload such attempts never stop, and would take the other clients' turns.
func (t *turns) deniesFinalTry(now, start time.Time, roundTrip time.Duration) bool {
	return t.left > 0 && start.Before(t.takenAt) && now.Sub(t.takenAt) < t.wait+sched.Slice(roundTrip)
}

// onGranted ends the yield, and returns the end of the time slice. fresh is that of a new slice.
func (t *turns) onGranted(sentAt, fresh time.Time, roundTrip time.Duration) time.Time {
	defer t.stopYielding()
	switch {
	case t.isYielding(sentAt): // a single attempt went out of turn
		return sentAt
	case t.left > 0:
		t.missed = true
	case !t.sliceEnd.IsZero() && sentAt.Sub(t.releasedAt) < minYield+2*roundTrip:
		return t.sliceEnd
	}
	return fresh
}
