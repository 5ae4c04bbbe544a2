package core

import (
	"context"
	"runtime/debug"
	"sync/atomic"
	"time"

	"github.com/holdfast-go/holdfast/internal/hold"
)

// Emit hands an event to the observer. A
// panic of the observer's is logged and ends here: it would otherwise take down,
// from whichever goroutine, a process that holds locks.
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

// Tracker is what the observer is told of one hold or permit: that it was acquired, and then, once,
// how it ended. That may happen before the caller's goroutine has come to tell the first. It is nil if
// nobody observes.
type Tracker struct {
	services *Services
	about    hold.Subject
	since    time.Time // of the grant

	end     atomic.Pointer[hold.Event] // the first one counts
	arrived atomic.Int32               // that have happened: the beginning was told, the end is known
}

// NewTracker begins the story of what was granted at that moment.
func (s *Services) NewTracker(about hold.Subject, since time.Time) *Tracker {
	if s.Observe == nil {
		return nil
	}
	about.Context = nil // that of the caller may lead to another hold, which would never count as dropped
	return &Tracker{services: s, about: about, since: since}
}

// subject is what an event in a call with ctx is about.
func (s *Tracker) subject(ctx context.Context) hold.Subject {
	about := s.about
	about.Context = ctx
	return about
}

// Released tells that it was released; err says that Redis may not know.
func (s *Tracker) Released(ctx context.Context, err error) {
	if s != nil {
		s.setEnd(hold.Released{Subject: s.subject(ctx), Held: time.Since(s.since), Err: err})
	}
}

// LostAtRelease tells that its holder's release found it gone.
func (s *Tracker) LostAtRelease(ctx context.Context, cause error) {
	if s != nil {
		s.setEnd(hold.HoldLost{Subject: s.subject(ctx), Held: time.Since(s.since), Cause: cause})
	}
}

// Lost tells that it ended without its holder's doing. The event is queued: the goroutine that noticed
// the loss may have other holds to end or renew.
func (s *Tracker) Lost(cause error) {
	if s == nil {
		return
	}
	var e hold.Event = hold.HoldLost{Subject: s.subject(context.Background()), Held: time.Since(s.since), Cause: cause}
	if s.end.CompareAndSwap(nil, &e) {
		s.services.events.Add(s.arrive)
	}
}

// setEnd tells the end, unless one was told before.
func (s *Tracker) setEnd(e hold.Event) {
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
