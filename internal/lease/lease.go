// Package lease has what the leases of locks and permits share: their bounds, the margin, the
// script that renews them, and the context that ends with one.
package lease

import (
	"time"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/script"
)

// Max is the longest lease and wait: a century. It stays below 2^53 ms, which
// a Lua number holds exactly.
const Max = 100 * 365 * 24 * time.Hour

// Round makes whole milliseconds of d, as Redis counts them: up, so that a
// positive lease never becomes none, and at most Max.
func Round(d time.Duration) time.Duration {
	return (min(d, Max) + time.Millisecond - 1).Truncate(time.Millisecond)
}

// Check refuses a time that is zero or negative, and one so short that a unit is missing: 30 is
// 30 ns.
func Check(d time.Duration, what string) error {
	switch {
	case d <= 0:
		return errs.Invalid("%s %v is not positive: leave the option out if there is none", what, d)
	case d < time.Millisecond:
		return errs.Invalid("%s %v is less than a millisecond: is a unit missing, as in 30*time.Second?", what, d)
	}
	return nil
}

// Margin is how long before the server may let the key go we stop trusting it:
// 1 % of the lease, at least 10 ms or a quarter of it. A timer that is due at
// the very moment of expiry is late in 1 of 100 trials on an idle machine.
func Margin(d time.Duration) time.Duration {
	return max(d/100, min(10*time.Millisecond, d/4))
}

// Renewal is a way of renewing. Leases with the same one share script calls.
type Renewal struct {
	// Call makes the request that gives each of keys a lease of d if its field
	// is still there. It answers 1 or 0 for each.
	Call func(keys, fields []string, d time.Duration) script.Call
}

// RenewBy makes the renewal of leases whose script takes the lease in ms, and then the fields.
func RenewBy(s *script.Script) *Renewal {
	return &Renewal{Call: func(keys, fields []string, d time.Duration) script.Call {
		argv := make([]any, 0, 1+len(fields))
		argv = append(argv, d.Milliseconds())
		for _, f := range fields {
			argv = append(argv, f)
		}
		return script.NewCall(s, keys, argv...)
	}}
}
