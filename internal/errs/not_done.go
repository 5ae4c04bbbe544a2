package errs

import "errors"

// NotDone returns err as the error of a call whose function has failed or never ran, so it doesn't match
// ErrReleaseFailed. Such a call can get that error from a nested Do, or as the cause of its context. err may be nil.
func NotDone(err error) error {
	if errors.Is(err, ErrReleaseFailed) {
		return otherCallError{err}
	}
	return err
}

// otherCallError matches everything that its cause matches, except ErrReleaseFailed.
type otherCallError struct{ cause error }

func (e otherCallError) Error() string { return "in another call: " + e.cause.Error() }

func (e otherCallError) Is(target error) bool {
	return target != ErrReleaseFailed && errors.Is(e.cause, target) //nolint:err113 // target is a sentinel
}

func (e otherCallError) As(target any) bool { return errors.As(e.cause, target) }
