package hold

import (
	"context"
	"runtime/debug"
	"sync/atomic"
	"time"

	"github.com/holdfast-go/holdfast/internal/event"
)

// Tell hands an event to the observer. A
// panic of the observer's is logged and ends here: it would otherwise take down,
// from whichever goroutine, a process that holds locks.
func (s *Services) Tell(e event.Event) {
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

// Story is what the observer is told of one hold or permit: that it was acquired, and then, once,
// how it ended. That may happen before the caller's goroutine has come to tell the first. It is nil if
// nobody observes.
type Story struct {
	services *Services
	about    event.Subject
	since    time.Time // of the grant

	end    atomic.Pointer[event.Event] // the first one counts
	halves atomic.Int32                // that have happened: the beginning was told, the end is known
}

// NewStory begins the story of what was granted at that moment.
func (s *Services) NewStory(about event.Subject, since time.Time) *Story {
	if s.Observe == nil {
		return nil
	}
	about.Context = nil // that of the caller may lead to another hold, which would never count as dropped
	return &Story{services: s, about: about, since: since}
}

// subject is what an event in a call with ctx is about.
func (s *Story) subject(ctx context.Context) event.Subject {
	about := s.about
	about.Context = ctx
	return about
}

// Released tells that it was released; err says that Redis may not know.
func (s *Story) Released(ctx context.Context, err error) {
	if s != nil {
		s.tellEnd(event.Released{Subject: s.subject(ctx), Held: time.Since(s.since), Err: err})
	}
}

// Lost tells that it ended without its holder's doing.
func (s *Story) Lost(ctx context.Context, cause error) {
	if s != nil {
		s.tellEnd(event.HoldLost{Subject: s.subject(ctx), Held: time.Since(s.since), Cause: cause})
	}
}

// tellEnd tells the end, unless one was told before.
func (s *Story) tellEnd(e event.Event) {
	if s.end.CompareAndSwap(nil, &e) {
		s.halfDone()
	}
}

// halfDone tells the end once that is known, and the beginning was told.
func (s *Story) halfDone() {
	if s.halves.Add(1) == 2 {
		s.services.Tell(*s.end.Load())
	}
}

// Acquiring tells that a call wants what about says, and returns how to tell what came of it: got are
// the stories of what it got, none where permits have no holder.
func (s *Services) Acquiring(about event.Subject) (ended func(err error, got ...*Story)) {
	if s.Observe == nil {
		return func(error, ...*Story) {}
	}
	began := time.Now()
	s.Tell(event.Wanted{Subject: about})
	return func(err error, got ...*Story) {
		waited := time.Since(began)
		if err != nil {
			s.Tell(event.Refused{Subject: about, Waited: waited, Err: err})
			return
		}
		if len(got) == 0 {
			s.Tell(event.Acquired{Subject: about, Waited: waited})
		}
		for _, g := range got {
			s.Tell(event.Acquired{Subject: g.subject(about.Context), Waited: waited})
			g.halfDone()
		}
	}
}

// Released tells that permits without a holder were released.
func (s *Services) Released(about event.Subject, err error) {
	s.Tell(event.Released{Subject: about, Err: err})
}
