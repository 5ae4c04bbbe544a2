package errs

import (
	"errors"
	"slices"
)

// A call can get the error of another call, because an errgroup cancels its context with the error of a sibling. The
// functions of this file hide those parts of such an error that would be read as the outcome of this call.

// NotBusy returns the cause of a context without ErrNotAcquired, which would say that the caller's own lock is busy.
func NotBusy(cause error) error { return hide(cause, notBusy) }

// NotOurs returns the cause of a context without any error of this module.
func NotOurs(cause error) error { return hide(cause, sentinels) }

var notBusy = []error{ErrNotAcquired}

// hide returns err itself unless it matches one of the given sentinels.
func hide(err error, hidden []error) error {
	if slices.ContainsFunc(hidden, func(sentinel error) bool { return errors.Is(err, sentinel) }) {
		return &otherCallError{err, hidden}
	}
	return err
}

// otherCallError matches everything that its cause matches, except the hidden sentinels and their error types.
type otherCallError struct {
	cause  error
	hidden []error
}

func (e *otherCallError) Error() string {
	if slices.Contains(e.hidden, ErrLost) { // a search of the log for a loss must not find the name of this call
		return "another call or hold has ended it"
	}
	return "in another call: " + e.cause.Error()
}

func (e *otherCallError) Is(target error) bool {
	return !slices.Contains(e.hidden, target) && errors.Is(e.cause, target)
}

func (e *otherCallError) As(target any) bool {
	var sentinel error
	switch target.(type) {
	case **NotAcquiredError:
		sentinel = ErrNotAcquired
	case **NotHeldError:
		sentinel = ErrNotHeld
	case **NotReplicatedError:
		sentinel = ErrNotReplicated
	}
	return !slices.Contains(e.hidden, sentinel) && errors.As(e.cause, target)
}
