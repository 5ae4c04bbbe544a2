package hold

import (
	"fmt"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
)

// Limit is the maximum hold time of a hold or permit. See rlock.AtMost. The zero value means none.
type Limit struct {
	Max time.Duration
	End time.Time
}

// NewLimit returns a limit of d from now, or none if d is 0.
func NewLimit(d time.Duration) Limit {
	if d == 0 {
		return Limit{}
	}
	return Limit{Max: d, End: time.Now().Add(d)}
}

// IsSet reports whether there is a limit.
func (l Limit) IsSet() bool { return l.Max > 0 }

// Passed reports whether the limit has passed on the monotonic clock or on the wall clock.
func (l Limit) Passed(now time.Time) bool {
	return l.IsSet() && (!now.Before(l.End) || !now.Before(l.End.Round(0)))
}

// Cap returns t, or the end of the limit if that is earlier.
func (l Limit) Cap(t time.Time) time.Time {
	if l.IsSet() && l.End.Before(t) {
		return l.End
	}
	return t
}

// Exceeded returns the cause with which a hold ends at the limit.
func (l Limit) Exceeded(name string, site CallSite) error {
	return fmt.Errorf("%w: %s, acquired at %v, has reached its maximum hold time of %v", errs.ErrHeldTooLong, errs.Quote(name), site, l.Max)
}

// ErrDetach returns the error of Detach for a hold that has a limit.
func (l Limit) ErrDetach(name string) error {
	return errs.Invalid("hold of %s can't be detached: its handle would outlast AtMost(%v); omit that option here, and pass it to Resume",
		errs.Quote(name), l.Max)
}
