package core

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/holdfast-go/holdfast/internal/errs"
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

// omittedLogInterval is the shortest time between two log lines about omitted errors. In an outage every request has one.
const omittedLogInterval = 10 * time.Second

// omittedErrors counts the errors of releases that Do didn't return.
type omittedErrors struct {
	mu       sync.Mutex
	count    int // since the last log line
	loggedAt time.Time
}

// OmitReleaseError reports whether a Do leaves out err, the error of its release. If so, it logs the error.
func (s *Services) OmitReleaseError(name string, err error) bool {
	if !s.OmitsReleaseErrors {
		return false
	}
	o := &s.omitted
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.count++; time.Since(o.loggedAt) >= omittedLogInterval {
		s.Log.Warn("holdfast: a release failed after its function had returned; at worst the name stays busy until its lease expires",
			"name", name, "cause", err, "releases", o.count)
		o.count, o.loggedAt = 0, time.Now()
	}
	return true
}
