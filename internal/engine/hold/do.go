package hold

import (
	"context"
	"errors"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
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
		if releaseErr != nil && !hadEnded {
			onFailedRelease(releaseErr)
			releaseErr = nil
		}
		err = Explain(ctx, err, releaseErr)
	}()
	return fn(ctx)
}

// Explain returns err, the error of a function that has run with ctx, together with what may have caused it. ended is the error of
// its hold, or nil if the hold has lasted. The error of a function that Shutdown has canceled may be just context.Canceled, so it
// gets ErrClosed.
func Explain(ctx context.Context, err, ended error) error {
	if err == nil {
		return ended
	}
	if errors.Is(context.Cause(ctx), errs.ErrClosed) && !errors.Is(errors.Join(err, ended), errs.ErrClosed) {
		ended = errs.Join(ended, errs.ErrClosed)
	}
	return errs.Join(err, ended)
}
