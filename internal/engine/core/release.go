package core

import (
	"context"
	"errors"

	"github.com/holdfast-go/holdfast/internal/base/errs"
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

// LogFailedRelease reports the error of a release that follows a function to the log, and to a Shutdown that waits for it.
func (s *Services) LogFailedRelease(name string, err error) {
	s.Drain.NoteFunctionRelease(err)
	s.Notify.LogFailedRelease(name, err)
}
