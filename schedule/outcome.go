package schedule

import (
	"errors"
	"fmt"

	"github.com/holdfast-go/holdfast"
)

// This module can't import the library's internal packages, so this file repeats the rules of its hold.Do and errs.NotDone.

// outcome combines the errors of a job and of its release as Locker.Do does. hadEnded reports that the hold's context
// had ended before the release.
func outcome(jobErr, releaseErr error, hadEnded bool) error {
	switch {
	case releaseErr == nil:
		return notDone(jobErr)
	case jobErr != nil, errors.Is(releaseErr, holdfast.ErrNotHeld), errors.Is(releaseErr, holdfast.ErrLost),
		hadEnded && errors.Is(releaseErr, holdfast.ErrClosed):
		return notDone(errors.Join(jobErr, releaseErr))
	}
	return fmt.Errorf("%w: %w", holdfast.ErrReleaseFailed, releaseErr)
}

// notDone returns err as the error of a job that has failed or never ran, so it doesn't match ErrReleaseFailed.
// err may be nil.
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
	return target != holdfast.ErrReleaseFailed && errors.Is(e.cause, target) //nolint:err113 // target is a sentinel
}

func (e otherCallError) As(target any) bool { return errors.As(e.cause, target) }
