package hold

import (
	"context"
	"errors"
	"time"

	"github.com/holdfast-go/holdfast/internal/errs"
)

// Held is a hold or a permit.
type Held interface {
	Context() context.Context
	// ExpiresAt returns the zero time once it has ended.
	ExpiresAt() time.Time
}

// Do calls fn with the context of h, and then release, even if fn panics. It returns the error of fn. If h had ended before
// its release, it adds the error of release. Any other error of release says nothing about the work, and goes to onFailedRelease.
func Do(h Held, fn func(context.Context) error, release func() error, onFailedRelease func(error)) (err error) {
	ctx := h.Context()
	defer func() {
		hadEnded := ctx.Err() != nil && h.ExpiresAt().IsZero()
		releaseErr := release()
		hadEnded = hadEnded || errors.Is(releaseErr, errs.ErrNotHeld) || errors.Is(releaseErr, errs.ErrLost)
		switch {
		case releaseErr == nil:
		case !hadEnded:
			onFailedRelease(releaseErr)
		case err != nil:
			err = errors.Join(err, releaseErr)
		default:
			err = releaseErr
		}
	}()
	return fn(ctx)
}
