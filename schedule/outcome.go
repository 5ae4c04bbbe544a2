package schedule

import (
	"errors"
	"reflect"

	"github.com/holdfast-go/holdfast"
)

// releaseError returns what Do has added to jobErr, the error of its function, because the hold had ended. Otherwise it returns nil.
func releaseError(result, jobErr error) error {
	if jobErr == nil {
		return result
	}
	var joined interface{ Unwrap() []error }
	if errors.As(result, &joined) {
		if parts := joined.Unwrap(); len(parts) == 2 && reflect.DeepEqual(parts[0], jobErr) { // jobErr may not be comparable
			if isInterruption := parts[1] == holdfast.ErrClosed; !isInterruption { //nolint:errorlint // a hold that has ended wraps it
				return parts[1]
			}
		}
	}
	return nil
}
