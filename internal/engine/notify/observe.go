package notify

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/holdfast-go/holdfast/internal/engine/hold"
	"github.com/holdfast-go/holdfast/watchdog"
)

// Emit calls the observer. It recovers and logs a panic.
func (n *Notifier) Emit(e hold.Event) {
	if n.Observe != nil {
		n.guard(e, func() { n.Observe(e) })
	}
}

// EmitLater queues an event that no call of the user's caused.
func (n *Notifier) EmitLater(e hold.Event) {
	if n.Observe != nil {
		n.events.Add(func() { n.Emit(e) })
	}
}

// Tracker orders the events of one hold or permit: Acquired, then exactly one Released or HoldLost. A hold can
// end before the caller's goroutine has emitted Acquired; the end event then waits for it. A nil Tracker means
// that there is no observer, and emits nothing.
type Tracker struct {
	notifier *Notifier
	about    hold.Subject
	since    time.Time          // of the grant
	onEnd    []func(hold.Event) // set by Enter

	end     atomic.Pointer[hold.Event] // the first one wins
	arrived atomic.Int32               // counts two steps: Acquired was emitted, and end is set
}

// NewTracker returns the tracker of a hold or permit that was granted at since, or nil if there is no observer.
func (n *Notifier) NewTracker(about hold.Subject, since time.Time) *Tracker {
	if n.Observe == nil {
		return nil
	}
	about.Context = nil // it may reference another hold, whose leak would then go undetected
	return &Tracker{notifier: n, about: about, since: since}
}

// subject returns the subject of an event that a call with ctx caused.
func (t *Tracker) subject(ctx context.Context) hold.Subject {
	about := t.about
	about.Context = ctx
	return about
}

// acquired emits Acquired.
func (t *Tracker) acquired(ctx context.Context, waited time.Duration) {
	defer t.arrive() // even if the observer calls runtime.Goexit
	t.notifier.Emit(hold.Acquired{Subject: t.subject(ctx), Waited: waited})
}

// Released emits Released. err is non-nil if Redis didn't confirm the release.
func (t *Tracker) Released(ctx context.Context, err error) {
	if t != nil {
		t.setEnd(hold.Released{Subject: t.subject(ctx), Held: time.Since(t.since), Err: err})
	}
}

// LostAtRelease emits HoldLost for a hold whose release found it gone.
func (t *Tracker) LostAtRelease(ctx context.Context, cause error) {
	if t != nil {
		t.setEnd(hold.HoldLost{Subject: t.subject(ctx), Held: time.Since(t.since), Cause: cause})
	}
}

// Lost emits HoldLost for a hold that ended without a release. The event is queued, because the goroutine that
// detected the loss may have other holds to end or renew.
func (t *Tracker) Lost(cause error) {
	if t == nil {
		return
	}
	var e hold.Event = hold.HoldLost{Subject: t.subject(context.Background()), Held: time.Since(t.since), Cause: cause}
	if t.end.CompareAndSwap(nil, &e) {
		t.notifier.events.Add(t.arrive)
	}
}

// setEnd sets the end event, unless there already is one.
func (t *Tracker) setEnd(e hold.Event) {
	if t.end.CompareAndSwap(nil, &e) {
		t.arrive()
	}
}

// arrive counts one of the two steps, and emits the end event after the second.
func (t *Tracker) arrive() {
	if t.arrived.Add(1) != 2 {
		return
	}
	e := *t.end.Load()
	t.notifier.Emit(e)
	for _, end := range t.onEnd {
		t.notifier.guard(e, func() { end(e) })
	}
}

// BeginAcquire emits Wanted. The caller must call the returned function, which emits Acquired or Refused.
// blocker is the holder ID that made the call wait, if known. The trackers are those of the granted holds.
// Permits without a holder have none.
func (n *Notifier) BeginAcquire(about hold.Subject) (end func(blocker string, err error, trackers ...*Tracker)) {
	if n.Observe == nil {
		return func(string, error, ...*Tracker) {}
	}
	start := time.Now()
	n.Emit(hold.Wanted{Subject: about})
	endWait := n.BeginWait(about)
	return func(blocker string, err error, trackers ...*Tracker) {
		waited := time.Since(start)
		endWait(blocker, err)
		if err != nil {
			n.Emit(hold.Refused{Subject: about, Waited: waited, Err: err})
			return
		}
		if len(trackers) == 0 {
			n.Emit(hold.Acquired{Subject: about, Waited: waited})
		}
		for _, tracker := range trackers {
			tracker.acquired(about.Context, waited)
		}
	}
}

// EmitRenewal queues a Renewed or RenewalFailed event, or drops it if the observer is far behind. It emits
// nothing for a lease that is gone: its holder emits HoldLost.
func (n *Notifier) EmitRenewal(l *watchdog.Lease, r watchdog.Result) {
	subject := hold.Subject{Name: l.Name, Kind: l.Kind, Owner: l.Field, Permits: 1, Context: context.Background()}
	switch r.Verdict {
	case watchdog.Renewed:
		e := hold.Renewed{Subject: subject, Until: l.Deadline()}
		n.events.TryAdd(func() { n.Emit(e) })
	case watchdog.Unknown:
		e := hold.RenewalFailed{Subject: subject, Err: r.Err, Until: l.Deadline()}
		n.events.TryAdd(func() { n.Emit(e) })
	case watchdog.Gone:
	}
}
