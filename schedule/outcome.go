package schedule

import (
	"errors"
	"reflect"

	"github.com/holdfast-go/holdfast"
)

// releaseError returns what Do has added to jobErr, the error of its function, or nil.
func releaseError(result, jobErr error) error {
	if jobErr == nil {
		return result
	}
	var joined interface{ Unwrap() []error }
	if errors.As(result, &joined) {
		if parts := joined.Unwrap(); len(parts) == 2 && reflect.DeepEqual(parts[0], jobErr) { // jobErr may not be comparable
			return parts[1]
		}
	}
	return nil
}

// notDone hides the ErrReleaseFailed of a nested call, as Do would, for a job that has run without a lock. err may be nil.
func notDone(err error) error {
	if errors.Is(err, holdfast.ErrReleaseFailed) {
		return otherCallError{err}
	}
	return err
}

// otherCallError matches everything that its cause matches, except ErrReleaseFailed.
type otherCallError struct{ cause error }

func (e otherCallError) Error() string { return "in another call: " + e.cause.Error() }

func (e otherCallError) Is(target error) bool {
	return target != holdfast.ErrReleaseFailed && errors.Is(e.cause, target) // target is a sentinel
}

func (e otherCallError) As(target any) bool { return errors.As(e.cause, target) }
