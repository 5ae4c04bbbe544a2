package sched

import "time"

const (
	// sliceRoundTrips makes a time slice long against the two round trips that lie between two slices.
	sliceRoundTrips = 20
	// A slice is long enough to be measured on a busy machine, and too short for a person to notice.
	minSlice, maxSlice = 10 * time.Millisecond, 200 * time.Millisecond
)

// Slice returns the length of a time slice.
func Slice(roundTrip time.Duration) time.Duration {
	return min(max(sliceRoundTrips*roundTrip, minSlice), maxSlice)
}

// ShortSlice replaces Slice while Redisson contends for a lock, because it releases the lock after every hold. It lasts two
// round trips, between 1 and 200 ms, and applies for a second after the client has seen Redisson hold the lock.
func ShortSlice(roundTrip time.Duration) time.Duration {
	return min(max(2*roundTrip, time.Millisecond), maxSlice)
}
