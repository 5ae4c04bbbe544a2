// Package ceiling bounds what a rate limit admits in a span of time, so that a process can limit requests without Redis
// and still admit every caller who keeps within the limit.
package ceiling

import "time"

// Ceiling says that a limit admits at most Amount calls in any span of the length Period, wherever the span begins.
type Ceiling struct {
	Amount int64
	Period time.Duration
}

// OfWindows returns the ceiling of a limit of n per window, if no window is shorter than shortest. A span of that length
// overlaps at most two windows. For a sliding window, the second n is a margin for calls that are delayed on their way.
func OfWindows(n int64, shortest time.Duration) Ceiling { return Ceiling{2 * n, shortest} }

// OfBucket returns the ceiling of a token bucket, with the same margin as for a sliding window.
func OfBucket(n, burst int64, period time.Duration) Ceiling { return Ceiling{2*n + burst, period} }

// Carrier lets a public type hold a Ceiling that only this module can read. The type embeds Carrier under an unexported
// alias, and gains no exported field or method.
type Carrier struct{ value Ceiling }

// Carry returns a Carrier of c.
func Carry(c Ceiling) Carrier { return Carrier{c} }

func (c Carrier) ceiling() Ceiling { return c.value }

// Of returns the ceiling of a value that embeds a Carrier.
func Of(limit interface{ ceiling() Ceiling }) Ceiling { return limit.ceiling() }
