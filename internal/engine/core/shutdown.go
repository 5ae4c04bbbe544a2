package core

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/engine/hold"
	"github.com/holdfast-go/holdfast/internal/engine/report"
)

// Registry tracks a client's holds of one kind: locks or permits. Waits.Closed is closed before Drain, Remainder or Abandon
// is called, so no new holds are granted from then on.
type Registry interface {
	// Drain releases all holds, or passes their release to d. Its error covers those that could not be released.
	Drain(ctx context.Context, d *Drainage) error
	// Remainder describes what Drain has left.
	Remainder() Remainder
	// HeldKeys returns the keys of the holds that Held would return, or a few more.
	HeldKeys() []string
	// Held returns the holds that are checked after a restart, among those whose key matches.
	Held(matches func(key string) bool) []Held
	// Abandon ends all holds locally with ErrClosed, and leaves them to expire in Redis.
	Abandon()
}

// Remainder is what a client still holds, and isn't releasing.
type Remainder struct {
	Locks, Permits int // each of the locks also counts as a request in flight
}

// Registry returns the client's registry for a kind. The first call creates it with create.
func (s *Services) Registry(kind string, create func() Registry) Registry {
	registry, ok := s.registries.Load(kind)
	if !ok {
		registry, _ = s.registries.LoadOrStore(kind, create())
	}
	return registry.(Registry)
}

// ReportSources returns the registries that have something to report.
func (s *Services) ReportSources() (sources []report.Source) {
	for _, registry := range s.registries.Range {
		if source, ok := registry.(report.Source); ok {
			sources = append(sources, source)
		}
	}
	return sources
}

// DrainConcurrency is how many names are released concurrently at shutdown. It is high because each release
// takes the whole command timeout if the server is unresponsive.
const DrainConcurrency = 1000

// BeginRequest records a request that Shutdown must wait for. The caller must call EndRequest.
func (s *Services) BeginRequest() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.pending++
}

// EndRequest records the end of a request that BeginRequest recorded.
func (s *Services) EndRequest() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.pending--
	if s.pending == 0 && s.idle != nil {
		close(s.idle)
		s.idle = nil
	}
}

// Drain cancels all functions and releases all holds. It blocks until that is done and acquisitions in flight are undone, or ctx
// is canceled. site is the user's line. The caller must close Waits.Closed first.
func (s *Services) Drain(ctx context.Context, site hold.CallSite) error {
	var registries []Registry
	for _, registry := range s.registries.Range {
		registries = append(registries, registry.(Registry))
	}
	hadEnded := ctx.Err() != nil
	d := s.beginDrainage(ctx)
	failed := errors.Join(task.Each(len(registries), len(registries), func(i int) error { return registries[i].Drain(ctx, d) })...)
	isIdle := s.waitIdleWhileMoving(ctx)
	running := s.firstRunning()
	failed = errors.Join(failed, d.finish())
	left := remainderOf(registries)
	if hadEnded && left.Locks+left.Permits > 0 {
		s.WarnAboutCode(site, "holdfast: Shutdown can't release the holds, because its context had already ended: "+
			"pass a fresh one, such as context.Background(), when the work has finished", "locks", left.Locks, "permits", left.Permits, "asked", site)
	}
	s.NoteReleaseError(failed)
	wasClosedFirst := s.releaseFoundClosed.Load()
	if wasClosedFirst {
		s.WarnAboutCode(site, "holdfast: the go-redis client was closed before Shutdown, so a release has failed: "+
			"call Shutdown first, and then close the go-redis client", "asked", site)
	}
	switch {
	case running != "":
		return errors.Join(failed, fmt.Errorf("%w: the function that holds %s has not released it yet, so it is left to expire",
			errs.ErrUncertain, errs.Quote(running)))
	case isIdle && s.hasUnstoredResult.Load():
		return errors.Join(failed, fmt.Errorf("%w: the outcome of an idempotent call may not be stored; the log has its name", errs.ErrUncertain))
	case isIdle && failed == nil && left.Permits > 0: // their release was waiting for a function when ctx ended
		return fmt.Errorf("%w: %d permits are left to expire", errs.ErrUncertain, left.Permits)
	case isIdle:
		return failed
	case failed != nil && s.requestsInFlight() <= left.Locks: // failed names these locks
		return failed
	case wasClosedFirst:
		return errors.Join(failed, errClosedFirst(ctx))
	case ctx.Err() != nil:
		return errors.Join(failed, fmt.Errorf("%w: a request is still in flight, and anything that it holds is left to expire: %w",
			errs.ErrUncertain, script.ReleaseContextError(ctx)))
	}
	return errors.Join(failed, fmt.Errorf("%w: a request has no reply yet; what it holds is left to expire", errs.ErrUncertain))
}

// NoteReleaseError records whether a release has failed because the user had closed the go-redis client. Drain can't tell
// that from the releases that it makes itself: an Unlock, a Release, a leader or a canceled call may have made the only one.
func (s *Services) NoteReleaseError(err error) {
	if !s.OwnsTransport && errors.Is(err, script.ErrTransportClosed) {
		s.releaseFoundClosed.Store(true)
	}
}

// NoteUnstoredResult makes Drain report that it has ended the retries of an idempotent call's result.
func (s *Services) NoteUnstoredResult() { s.hasUnstoredResult.Store(true) }

// errClosedFirst returns the error of a Drain whose releases can't be sent.
func errClosedFirst(ctx context.Context) error {
	err := fmt.Errorf("%w: the go-redis client was closed before Shutdown, so the holds are left to expire", errs.ErrUncertain)
	if ctx.Err() != nil {
		return fmt.Errorf("%w: %w", err, script.ReleaseContextError(ctx))
	}
	return err
}

func remainderOf(registries []Registry) (sum Remainder) {
	for _, registry := range registries {
		left := registry.Remainder()
		sum.Locks += left.Locks
		sum.Permits += left.Permits
	}
	return sum
}

func (s *Services) requestsInFlight() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.pending
}

// waitIdleWhileMoving is WaitIdle with the command timeout, which restarts while Redis keeps replying to queued commands.
// It doesn't restart while any function still has its hold. No reply will end that function, so other traffic would delay Shutdown
// without a bound.
func (s *Services) waitIdleWhileMoving(ctx context.Context) bool {
	for start := time.Now(); !s.WaitIdle(ctx, s.CommandTimeout); start = time.Now() {
		if ctx.Err() != nil || !s.Runner.MovedAt("").After(start) || s.hasHoldingFunction() {
			return false
		}
	}
	return true
}

// WaitIdle blocks until no request is in flight. It returns false if ctx is canceled or the timeout passes first.
func (s *Services) WaitIdle(ctx context.Context, timeout time.Duration) bool {
	s.mu.Lock()
	if s.pending == 0 {
		s.mu.Unlock()
		return true
	}
	if s.idle == nil {
		s.idle = make(chan struct{})
	}
	idle := s.idle
	s.mu.Unlock()
	select {
	case <-idle:
		return true
	case <-ctx.Done():
	case <-time.After(timeout):
	}
	return false
}

// Abandon ends all holds locally, and leaves them to expire in Redis.
func (s *Services) Abandon() {
	for _, registry := range s.registries.Range {
		registry.(Registry).Abandon()
	}
}

// LeaveTimeout is how long a client that closes spends on the queues of the names that it has used.
const LeaveTimeout = time.Second

// LeaveQueues blocks until the tickets of canceled waiters are removed and all offers are followed up, because other
// clients rely on both. It gives up when ctx is canceled or at the deadline, and waits only a few round trips for a reply,
// unless permits could be lost.
func (s *Services) LeaveQueues(ctx context.Context, deadline time.Time) {
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	for ctx.Err() == nil {
		wasFollowingUp := s.Scheduler.FollowingUp() != nil
		patience := s.Runner.GraceTime()
		if s.Numbered.IsSending() { // an undo may have to wait for a WAIT and its connection, and a new one may not be had
			patience = LeaveTimeout
		}
		s.WaitIdle(ctx, patience)
		finished := s.Scheduler.FollowingUp()
		if finished == nil && !wasFollowingUp {
			return
		} else if finished == nil { // its command may have been submitted only now
			continue
		}
		select {
		case <-finished:
		case <-ctx.Done():
		}
	}
}
