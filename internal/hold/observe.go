package hold

import (
	"context"
	"runtime/debug"
	"sync/atomic"
	"time"
)

// Event is one of Wanted, Acquired, Refused, Released, HoldLost, Renewed and RenewalFailed.
type Event interface {
	// About says what it happened to.
	About() Subject
}

// Subject is what an event is about.
type Subject struct {
	// Name is the name as the caller knows it.
	Name string
	// Kind is the kind of primitive: "lock", "fenced", ….
	Kind string
	// Owner is the holder as it stands in Redis: <client id>:<owner id>, or the id
	// of a permit. Empty where nobody got that far.
	Owner string
	// Permits is how many permits it is about; 1 for a lock.
	Permits int64
	// Context is that of the call in which it happened, for traces; it may have ended.
	// context.Background where there was none.
	Context context.Context //nolint:containedctx // see above
}

// About implements Event.
func (s Subject) About() Subject { return s }

// Wanted says: a call asks for a hold or permits, and may wait. It is followed by Acquired, once
// for each permit that has a holder, or by one Refused.
type Wanted struct{ Subject }

// Acquired says: a hold or permit was granted. Each is followed by one Released or one
// HoldLost, if the permits have a holder.
type Acquired struct {
	Subject
	// Waited is the time from the call to the grant.
	Waited time.Duration
}

// Refused says: an acquisition ended without a grant.
type Refused struct {
	Subject
	// Waited is the time from the call to its end.
	Waited time.Duration
	// Err is what the caller is told: ErrNotAcquired, the context's, ….
	Err error
}

// Released says: its holder has ended a hold or permit.
type Released struct {
	Subject
	// Held is the time from the grant to now.
	Held time.Duration
	// Err says why it isn't certain that Redis knows; nil if it does. The lease
	// bounds it then.
	Err error
}

// HoldLost says: a hold or permit ended without its holder's doing.
type HoldLost struct {
	Subject
	// Held is the time from the grant to now.
	Held time.Duration
	// Cause is that of Hold.Context: ErrLost, or ErrClosed where Close left it to
	// expire.
	Cause error
}

// Renewed says: a lease was renewed.
type Renewed struct {
	Subject
	// Until is when it ends unless it is renewed again, as far as it can be
	// trusted.
	Until time.Time
}

// RenewalFailed says: a renewal got no answer, was refused, or wasn't confirmed by
// replicas. It is tried again until Until; then the hold is lost.
type RenewalFailed struct {
	Subject
	Err   error
	Until time.Time
}

// Emit hands an event to the observer. A
// panic of the observer's is logged and ends here: it would otherwise take down,
// from whichever goroutine, a process that holds locks.
func (s *Services) Emit(e Event) {
	if s.Observe == nil {
		return
	}
	defer func() {
		if p := recover(); p != nil {
			s.Log.Error("holdfast: the observer panicked", "event", e, "panic", p, "stack", string(debug.Stack()))
		}
	}()
	s.Observe(e)
}

// Tracker is what the observer is told of one hold or permit: that it was acquired, and then, once,
// how it ended. That may happen before the caller's goroutine has come to tell the first. It is nil if
// nobody observes.
type Tracker struct {
	services *Services
	about    Subject
	since    time.Time // of the grant

	end     atomic.Pointer[Event] // the first one counts
	arrived atomic.Int32          // that have happened: the beginning was told, the end is known
}

// NewTracker begins the story of what was granted at that moment.
func (s *Services) NewTracker(about Subject, since time.Time) *Tracker {
	if s.Observe == nil {
		return nil
	}
	about.Context = nil // that of the caller may lead to another hold, which would never count as dropped
	return &Tracker{services: s, about: about, since: since}
}

// subject is what an event in a call with ctx is about.
func (s *Tracker) subject(ctx context.Context) Subject {
	about := s.about
	about.Context = ctx
	return about
}

// Released tells that it was released; err says that Redis may not know.
func (s *Tracker) Released(ctx context.Context, err error) {
	if s != nil {
		s.setEnd(Released{Subject: s.subject(ctx), Held: time.Since(s.since), Err: err})
	}
}

// LostAtRelease tells that its holder's release found it gone.
func (s *Tracker) LostAtRelease(ctx context.Context, cause error) {
	if s != nil {
		s.setEnd(HoldLost{Subject: s.subject(ctx), Held: time.Since(s.since), Cause: cause})
	}
}

// Lost tells that it ended without its holder's doing. The event is queued: the goroutine that noticed
// the loss may have other holds to end or renew.
func (s *Tracker) Lost(cause error) {
	if s == nil {
		return
	}
	var e Event = HoldLost{Subject: s.subject(context.Background()), Held: time.Since(s.since), Cause: cause}
	if s.end.CompareAndSwap(nil, &e) {
		s.services.events.Add(s.arrive)
	}
}

// setEnd tells the end, unless one was told before.
func (s *Tracker) setEnd(e Event) {
	if s.end.CompareAndSwap(nil, &e) {
		s.arrive()
	}
}

// arrive tells the end once that is known, and the beginning was told.
func (s *Tracker) arrive() {
	if s.arrived.Add(1) == 2 {
		s.services.Emit(*s.end.Load())
	}
}

// BeginAcquire tells that a call wants what about says, and returns how to tell what came of it: got are
// the stories of what it got, none where permits have no holder.
func (s *Services) BeginAcquire(about Subject) (ended func(err error, got ...*Tracker)) {
	if s.Observe == nil {
		return func(error, ...*Tracker) {}
	}
	began := time.Now()
	s.Emit(Wanted{Subject: about})
	return func(err error, got ...*Tracker) {
		waited := time.Since(began)
		if err != nil {
			s.Emit(Refused{Subject: about, Waited: waited, Err: err})
			return
		}
		if len(got) == 0 {
			s.Emit(Acquired{Subject: about, Waited: waited})
		}
		for _, g := range got {
			s.Emit(Acquired{Subject: g.subject(about.Context), Waited: waited})
			g.arrive()
		}
	}
}
