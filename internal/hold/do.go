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
		if errors.Is(err, errs.ErrReleaseFailed) {
			err = innerError{err}
		}
		switch releaseErr := release(); {
		case releaseErr == nil:
		case err != nil:
			err = errors.Join(err, releaseErr)
		case errors.Is(releaseErr, errs.ErrNotHeld), errors.Is(releaseErr, errs.ErrLost), hadEnded && errors.Is(releaseErr, errs.ErrClosed):
			err = releaseErr
		default:
			err = fmt.Errorf("%w: %w", errs.ErrReleaseFailed, releaseErr)
		}
	}()
	return fn(ctx)
}

// innerError is the error of a function that has failed with the ErrReleaseFailed of a nested Do. It matches everything
// that its cause matches, except that.
type innerError struct{ cause error }

func (e innerError) Error() string { return "in a nested call: " + e.cause.Error() }

func (e innerError) Is(target error) bool {
	return target != errs.ErrReleaseFailed && errors.Is(e.cause, target) //nolint:err113 // target is a sentinel
}

func (e innerError) As(target any) bool { return errors.As(e.cause, target) }
