package hold

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/holdfast-go/holdfast/internal/errs"
)

// Held is a hold or a permit.
type Held interface {
	Context() context.Context
	// ExpiresAt returns the zero time once it has ended.
	ExpiresAt() time.Time
}

// Do calls fn with the context of h, and then release, even if fn panics. It returns the errors of both. The result
// matches ErrReleaseFailed only if fn has succeeded while h lasted.
//
// If h lasted and only its release has failed, Do passes that error to omit, and leaves it out if omit returns true.
func Do(h Held, fn func(context.Context) error, release func() error, omit func(releaseErr error) bool) (err error) {
	ctx := h.Context()
	defer func() {
		hadEnded := ctx.Err() != nil && h.ExpiresAt().IsZero()
		releaseErr := release()
		hadEnded = hadEnded || errors.Is(releaseErr, errs.ErrNotHeld) || errors.Is(releaseErr, errs.ErrLost)
		switch {
		case releaseErr == nil, !hadEnded && omit(releaseErr):
			err = errs.NotDone(err)
		case err != nil:
			err = errs.NotDone(errors.Join(err, releaseErr))
		case hadEnded:
			err = errs.NotDone(releaseErr)
		default:
			err = fmt.Errorf("%w: %w", errs.ErrReleaseFailed, releaseErr)
		}
	}()
	return fn(ctx)
}
