package core

import (
	"context"
	"errors"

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
