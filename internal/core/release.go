package core

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/hold"
	"github.com/holdfast-go/holdfast/internal/task"
)

// Releasable is an rlock.Hold or its implementation.
type Releasable interface {
	Name() string
	Unlock(context.Context) error
}

// ReleaseOrLog releases a hold of a pattern whose result doesn't depend on the release.
func (s *Services) ReleaseOrLog(ctx context.Context, h Releasable) {
	if err := h.Unlock(ctx); err != nil && !errors.Is(err, errs.ErrNotHeld) && !errors.Is(err, errs.ErrClosed) {
		s.Log.Warn("holdfast: a release is unconfirmed; the lock expires with its lease", "name", h.Name(), "cause", err)
	}
}

// WarnRefusedRelease logs that Redis has refused a release. Its caller may have left, or may discard the error, as defer
// and WithoutReleaseErrors do. taken is the line of the acquisition, or 0 if that is unknown.
func (s *Services) WarnRefusedRelease(taken hold.CallSite, name string, cause error) {
	attrs := []any{"name", name, "cause", cause}
	if taken != 0 {
		attrs = append(attrs, "taken", taken)
	}
	s.WarnAboutCode(taken, "holdfast: Redis refused a release", attrs...)
}

// omittedLogInterval is the shortest time between two log lines about omitted errors. In an outage every request has one.
const omittedLogInterval = 10 * time.Second

// omittedErrors counts the errors of releases that Do didn't return.
type omittedErrors struct {
	mu        sync.Mutex
	isLogging bool // a goroutine logs them, once per interval
	count     int  // since the last log line
	name      string
	err       error // the latest one
}

// OmitReleaseError reports whether a Do leaves out err, the error of its release. If so, the error is logged: at once, or
// else with others at the end of the interval.
func (s *Services) OmitReleaseError(name string, err error) bool {
	if !s.OmitsReleaseErrors {
		return false
	}
	o := &s.omitted
	o.mu.Lock()
	wasLogging := o.isLogging
	o.isLogging, o.count, o.name, o.err = true, o.count+1, name, err
	o.mu.Unlock()
	if !wasLogging {
		s.logOmitted()
		if !s.Tasks.Go(s.logOmittedUntilNone) {
			s.logOmittedUntilNone()
		}
	}
	return true
}

// logOmittedUntilNone logs a line per interval, until an interval had no error. After Close it doesn't wait.
func (s *Services) logOmittedUntilNone() {
	for hadErrors := true; hadErrors; hadErrors = s.logOmitted() {
		task.Sleep(omittedLogInterval, s.Tasks.Done())
	}
}

// logOmitted logs the errors since the last line, and reports whether there were any.
func (s *Services) logOmitted() bool {
	o := &s.omitted
	o.mu.Lock()
	count, name, err := o.count, o.name, o.err
	o.isLogging, o.count, o.err = count > 0, 0, nil
	o.mu.Unlock()
	if count > 0 {
		s.Log.Warn("holdfast: a release failed after its function had returned; at worst the name stays busy until its lease expires",
			"name", name, "cause", err, "releases", count)
	}
	return count > 0
}
