package core

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/base/repeat"
	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/engine/hold"
)

// Releasable is an rlock.Hold or its implementation.
type Releasable interface {
	Name() string
	Unlock(context.Context) error
}

// ReleaseOrLog releases a hold of a pattern whose result doesn't depend on the release.
func (s *Services) ReleaseOrLog(ctx context.Context, h Releasable) {
	if err := h.Unlock(ctx); err != nil && !errors.Is(err, errs.ErrNotHeld) && !errors.Is(err, errs.ErrClosed) {
		s.LogFailedRelease(h.Name(), err)
	}
}

// WarnRefusedRelease logs that Redis has refused a release. Its caller may have left, or may discard the error, as defer
// does. taken is the line of the acquisition, or 0 if that is unknown.
func (s *Services) WarnRefusedRelease(taken hold.CallSite, name string, cause error) {
	attrs := []any{"name", name, "cause", cause}
	if taken != 0 {
		attrs = append(attrs, "taken", taken)
	}
	s.WarnAboutCode(taken, "holdfast: Redis refused a release", attrs...)
}

// failedReleaseInterval is the shortest time between two records about failed releases. In an outage every request has one.
const failedReleaseInterval = 10 * time.Second

// failedReleases counts the errors of releases that no call has returned.
type failedReleases struct {
	mu        sync.Mutex
	isLogging bool // a goroutine logs them, once per interval
	count     int  // since the last record
	name      string
	err       error // the latest one
}

// LogFailedRelease logs the error of a release that follows a function, whose caller gets only the function's result. It does
// so at once, or else with others at the end of the interval.
func (s *Services) LogFailedRelease(name string, err error) {
	s.Drain.NoteFunctionRelease(err)
	f := &s.failedReleases
	f.mu.Lock()
	wasLogging := f.isLogging
	f.isLogging, f.count, f.name, f.err = true, f.count+1, name, err
	f.mu.Unlock()
	if !wasLogging {
		s.flushFailedReleases()
		if !s.Tasks.Go(s.flushFailedReleasesUntilNone) {
			s.flushFailedReleasesUntilNone()
		}
	}
}

// flushFailedReleasesUntilNone logs a record per interval, until an interval had no error. After Close it doesn't wait.
func (s *Services) flushFailedReleasesUntilNone() {
	for hadErrors := true; hadErrors; hadErrors = s.flushFailedReleases() {
		task.Sleep(failedReleaseInterval, s.Tasks.Done())
	}
}

// flushFailedReleases logs the errors since the last record, and reports whether there were any.
func (s *Services) flushFailedReleases() bool {
	f := &s.failedReleases
	f.mu.Lock()
	count, name, err := f.count, f.name, f.err
	f.isLogging, f.count, f.err = count > 0, 0, nil
	f.mu.Unlock()
	if count > 0 {
		s.Log.WarnContext(repeat.Admitted(), "holdfast: a release failed after its function had returned; at worst the name stays busy until its lease expires",
			"name", name, "cause", err, "releases", count)
	}
	return count > 0
}
