package sched

import (
	"context"
	"time"
)

// Deadline is the end of a waiter's context. In a full FIFO queue the first waiter has almost no time left, so its
// work would fail. While others wait, a queue passes over a waiter whose Deadline is near.
//
// The zero value belongs to a waiter without a deadline, which is never passed over.
type Deadline struct {
	at      time.Time
	quarter time.Duration // of the time that the waiter came with
}

// DeadlineOf returns the Deadline of a waiter that arrives at now. useBy, unless it is zero, replaces that of ctx.
func DeadlineOf(ctx context.Context, now, useBy time.Time) Deadline {
	at, ok := ctx.Deadline()
	if !useBy.IsZero() {
		at, ok = useBy, true
	}
	if !ok {
		return Deadline{}
	}
	return Deadline{at: at, quarter: at.Sub(now) / 4}
}

// NearAt returns when less than need remains, but no earlier than the last quarter of the waiter's time. It
// returns the zero time if there is no deadline.
func (d Deadline) NearAt(need time.Duration) time.Time {
	if d.at.IsZero() {
		return time.Time{}
	}
	return d.at.Add(-min(need, d.quarter))
}

// IsNear reports whether NearAt(need) has come.
func (d Deadline) IsNear(now time.Time, need time.Duration) bool {
	return !d.at.IsZero() && !now.Before(d.NearAt(need))
}

// HoldTime is a moving average of how long callers hold a lock or a permit. The zero value has seen no hold.
type HoldTime struct{ average time.Duration }

// Observe adds the duration of a hold.
func (h *HoldTime) Observe(d time.Duration) {
	if h.average == 0 {
		h.average = max(d, 1)
	}
	const holds = 4 // that the average mostly consists of: one slow hold shouldn't reorder a line
	h.average += (d - h.average) / holds
}

// unknownNeed is the need of a caller if no hold has been seen. Deadline reduces it to a quarter of the caller's time.
const unknownNeed = 24 * time.Hour

// Need returns how much time a caller needs from its grant on: a round trip, and twice the average hold time.
// The factor covers variation. It also lets the average grow when deadlines cut the holds short.
func (h *HoldTime) Need(roundTrip time.Duration) time.Duration {
	if h.average == 0 {
		return unknownNeed
	}
	return roundTrip + 2*h.average
}
