package hold

import (
	"context"
	"runtime/debug"
	"sync"
	"time"

	"github.com/holdfast-go/holdfast/internal/event"
	"github.com/holdfast-go/holdfast/watchdog"
)

// Tell hands an event to the observer. Make one only if Observe isn't nil. A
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

	mu          sync.Mutex
	begun, over bool
	end         event.Event // if it came too early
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
	s.mu.Lock()
	now := s.begun && !s.over
	if !s.begun && !s.over {
		s.end = e
	}
	s.over = true
	s.mu.Unlock()
	if now {
		s.services.Tell(e)
	}
}

func (s *Story) tellBegin(e event.Event) {
	s.services.Tell(e)
	s.mu.Lock()
	s.begun = true
	end := s.end
	s.mu.Unlock()
	if end != nil {
		s.services.Tell(end)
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
			g.tellBegin(event.Acquired{Subject: g.subject(about.Context), Waited: waited})
		}
	}
}

// Released tells that permits without a holder were released.
func (s *Services) Released(about event.Subject, err error) {
	if s.Observe != nil {
		s.Tell(event.Released{Subject: about, Err: err})
	}
}

// TellRenewal tells what became of a renewal that was answered or not. A lease
// that is gone is told as a loss.
func (s *Services) TellRenewal(l *watchdog.Lease, r watchdog.Result) {
	subject := event.Subject{Name: l.Name, Kind: l.Kind, Owner: l.Field, Permits: 1, Context: context.Background()}
	switch r.Verdict {
	case watchdog.Renewed:
		s.Tell(event.Renewed{Subject: subject, Until: l.Deadline()})
	case watchdog.Unknown:
		s.Tell(event.RenewalFailed{Subject: subject, Err: r.Err, Until: l.Deadline()})
	case watchdog.Gone:
	}
}
