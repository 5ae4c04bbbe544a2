package core

import (
	"context"
	"runtime/debug"
	"sync/atomic"
	"time"

	"github.com/holdfast-go/holdfast/internal/hold"
)

// Emit calls the observer. It recovers and logs a panic, which would otherwise end a process that holds locks.
func (s *Services) Emit(e hold.Event) {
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

// Tracker orders the events of one hold or permit: Acquired, then exactly one Released or HoldLost. A hold can
// end before the caller's goroutine has emitted Acquired; the end event then waits for it. A nil Tracker means
// that there is no observer, and emits nothing.
type Tracker struct {
	services *Services
	about    hold.Subject
	since    time.Time // of the grant

	end     atomic.Pointer[hold.Event] // the first one wins
	arrived atomic.Int32               // counts two steps: Acquired was emitted, and end is set
}

// NewTracker returns the tracker of a hold or permit that was granted at since, or nil if there is no observer.
func (s *Services) NewTracker(about hold.Subject, since time.Time) *Tracker {
	if s.Observe == nil {
		return nil
	}
	about.Context = nil // it may reference another hold, whose leak would then go undetected
	return &Tracker{services: s, about: about, since: since}
}

// subject returns the subject of an event that a call with ctx caused.
func (s *Tracker) subject(ctx context.Context) hold.Subject {
	about := s.about
	about.Context = ctx
	return about
}

// Released emits Released. err is non-nil if Redis didn't confirm the release.
func (s *Tracker) Released(ctx context.Context, err error) {
	if s != nil {
		s.setEnd(hold.Released{Subject: s.subject(ctx), Held: time.Since(s.since), Err: err})
	}
}

// LostAtRelease emits HoldLost for a hold whose release found it gone.
func (s *Tracker) LostAtRelease(ctx context.Context, cause error) {
	if s != nil {
		s.setEnd(hold.HoldLost{Subject: s.subject(ctx), Held: time.Since(s.since), Cause: cause})
	}
}

// Lost emits HoldLost for a hold that ended without a release. The event is queued, because the goroutine that
// detected the loss may have other holds to end or renew.
func (s *Tracker) Lost(cause error) {
	if s == nil {
		return
	}
	var e hold.Event = hold.HoldLost{Subject: s.subject(context.Background()), Held: time.Since(s.since), Cause: cause}
	if s.end.CompareAndSwap(nil, &e) {
		s.services.events.Add(s.arrive)
	}
}

// setEnd sets the end event, unless there already is one.
func (s *Tracker) setEnd(e hold.Event) {
	if s.end.CompareAndSwap(nil, &e) {
		s.arrive()
	}
}

// arrive counts one of the two steps, and emits the end event after the second.
func (s *Tracker) arrive() {
	if s.arrived.Add(1) == 2 {
		s.services.Emit(*s.end.Load())
	}
}

// BeginAcquire emits Wanted. The caller must call the returned function, which emits Acquired or Refused.
// Its trackers are those of the granted holds. Permits without a holder have none.
func (s *Services) BeginAcquire(about hold.Subject) (ended func(err error, got ...*Tracker)) {
	if s.Observe == nil {
		return func(error, ...*Tracker) {}
	}
	began := time.Now()
	s.Emit(hold.Wanted{Subject: about})
	return func(err error, got ...*Tracker) {
		waited := time.Since(began)
		if err != nil {
			s.Emit(hold.Refused{Subject: about, Waited: waited, Err: err})
			return
		}
		if len(got) == 0 {
			s.Emit(hold.Acquired{Subject: about, Waited: waited})
		}
		for _, g := range got {
			s.Emit(hold.Acquired{Subject: g.subject(about.Context), Waited: waited})
			g.arrive()
		}
	}
}
