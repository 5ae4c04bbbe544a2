package hold

import (
	"context"
	"errors"
	"fmt"

	"github.com/holdfast-go/holdfast/internal/errs"
)

// Do calls fn with the context of a hold, and then release, even if fn panics. It returns the errors of both. The result
// matches ErrReleaseFailed only if fn has succeeded while the hold lasted.
func Do(ctx context.Context, fn func(context.Context) error, release func() error) (err error) {
	defer func() {
		hadEnded := ctx.Err() != nil
		switch releaseErr := release(); {
		case releaseErr == nil:
			err = errs.NotDone(err)
		case err != nil:
			err = errs.NotDone(errors.Join(err, releaseErr))
		case errors.Is(releaseErr, errs.ErrNotHeld), errors.Is(releaseErr, errs.ErrLost), hadEnded && errors.Is(releaseErr, errs.ErrClosed):
			err = errs.NotDone(releaseErr)
		default:
			err = fmt.Errorf("%w: %w", errs.ErrReleaseFailed, releaseErr)
		}
	}()
	return fn(ctx)
}
