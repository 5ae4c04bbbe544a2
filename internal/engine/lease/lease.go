// Package lease has what the leases of locks and permits share: their limits, the safety margin, the renewal
// call, and the context that is canceled when a lease ends.
package lease

import (
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/base/slip"
	"github.com/holdfast-go/holdfast/internal/conn/script"
)

// Max is the longest lease or wait: a century. It is below 2^53 ms, so a Lua number represents it exactly.
const Max = 100 * 365 * 24 * time.Hour

// Round rounds d up to whole milliseconds, the unit of Redis, so that a positive lease never becomes zero.
// The result is at most Max.
func Round(d time.Duration) time.Duration {
	return (min(d, Max) + time.Millisecond - 1).Truncate(time.Millisecond)
}

// Check returns ErrInvalid if d is not positive, or so short that its unit is probably missing: 30 is 30 ns.
// label names d in the error.
func Check(d time.Duration, label string) error {
	switch {
	case d <= 0:
		return errs.Invalid("%s %v is not positive: pass a positive duration or omit the option", label, d)
	case d < time.Millisecond:
		return errs.Invalid("%s %v is less than a millisecond: is a unit missing, as in 30*time.Second?", label, d)
	}
	return nil
}

// CheckKept is Check for a time for which something is kept. It also refuses what slip.MissingUnit reports.
func CheckKept(d time.Duration, label string) error {
	if problem := slip.MissingUnit(d); problem != "" && d >= time.Millisecond {
		return errs.Invalid("%s %s", label, problem)
	}
	return Check(d, label)
}

// Margin returns how long before a lease of d expires the client stops trusting it. That is 1% of d, but at least
// 10 ms, or a quarter of d if that is less. Without a margin, a timer that is due at the moment of expiry is
// late in 1 of 100 trials on an idle machine.
func Margin(d time.Duration) time.Duration {
	return max(d/100, min(10*time.Millisecond, d/4))
}

// CheckOnly is the duration with which the Renewal of a lock only reports whether the lock is held.
const CheckOnly time.Duration = 0

// Renewal is how one kind of lease is renewed. Leases with the same Renewal are batched.
type Renewal struct {
	// Call builds the call that renews each key for d if its field still exists. The script returns 1 or 0
	// for each key.
	Call func(keys, fields []string, d time.Duration) script.Call
}

// RenewBy returns the Renewal for a script whose arguments are the lease in ms and then the fields.
func RenewBy(s *script.Script) *Renewal {
	return &Renewal{Call: func(keys, fields []string, d time.Duration) script.Call {
		argv := []any{d.Milliseconds()}
		for _, f := range fields {
			argv = append(argv, f)
		}
		return script.NewCall(s, keys, argv...)
	}}
}
