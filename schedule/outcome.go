package schedule

import (
	"errors"
	"reflect"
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
