package watchdog

import (
	"fmt"
	"sync"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/engine/lease"
)

// Lease records until when a key can be assumed to be held. To use a Lease, set its fields, call [Lease.Extend]
// and pass it to [Watchdog.Keep].
//
// The deadline counts as passed as soon as either the monotonic clock or the wall clock reaches it, because the
// monotonic clock stops while a machine is suspended.
type Lease struct {
	Name  string // the name that the user chose
	Key   string // the Redis key
	Kind  string // the kind of primitive, for events
	Field string // the holder's field in the key
	// Renew is a comparable value that tells Config.Renew how to renew the lease. Leases with equal values share
	// batches. It is nil for a fixed lease.
	Renew  any
	Holder Holder // may be nil

	// Guarded by the watchdog's mutex.
	index       int // position in Watchdog.leases plus 1; 0 if not tracked
	lastErr     error
	expiryTimer *time.Timer // set when the deadline is near
	inFlight    int32       // renewals in flight; more than one after a retry

	mu       sync.Mutex
	ended    bool
	duration time.Duration
	deadline time.Time // the expiry in Redis minus a safety margin
}

// Holder is notified when a lease is lost.
type Holder interface {
	// LeaseEnded is called once when l is lost.
	LeaseEnded(l *Lease, cause error)
}

// Verdict is the outcome of one renewal.
type Verdict int

// Values of [Verdict].
const (
	Unknown Verdict = iota // Redis didn't reply, or rejected the command
	Renewed
	Gone // the key is gone, or belongs to another owner
)

// Result is the result of renewing one lease.
type Result struct {
	Verdict Verdict
	Asked   time.Time // when the command was sent, which starts the new lease; zero means when Renew was called
	Err     error     // the reason for Unknown
}

// Extend records a lease of duration d that was requested at sentAt. It moves the deadline to sentAt plus d minus a
// safety margin, but never backward. It returns false if the lease has ended.
func (l *Lease) Extend(sentAt time.Time, d time.Duration) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.ended {
		return false
	}
	if t := sentAt.Add(d - lease.Margin(d)); t.After(l.deadline) {
		l.deadline = t
		l.duration = d
	}
	return true
}

// Shorten moves the deadline back to the deadline of a lease of duration d that was requested at sentAt, but never
// forward. Call it before the key's expiry is reduced, and then [Watchdog.Reschedule].
func (l *Lease) Shorten(sentAt time.Time, d time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if t := sentAt.Add(d - lease.Margin(d)); t.Before(l.deadline) {
		l.deadline = t
		l.duration = d
	}
}

// Deadline returns the time until which the key can be assumed to be held.
func (l *Lease) Deadline() time.Time {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.deadline
}

// Left returns the time until the deadline by the monotonic clock or the wall clock, whichever is less.
func (l *Lease) Left(now time.Time) time.Duration {
	end := l.Deadline()
	return min(end.Sub(now), time.Duration(end.UnixNano()-now.UnixNano()))
}

// Duration returns the requested duration of the current lease.
func (l *Lease) Duration() time.Duration {
	_, d := l.Present()
	return d
}

// Present returns when the current lease was requested, and its duration.
func (l *Lease) Present() (sentAt time.Time, d time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.deadline.Add(lease.Margin(l.duration) - l.duration), l.duration
}

// Passed reports whether now is past the deadline on either clock.
func (l *Lease) Passed(now time.Time) bool { return passed(l.Deadline(), now) }

// Ended reports whether the lease has ended or its deadline has passed.
func (l *Lease) Ended(now time.Time) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.ended || passed(l.deadline, now)
}

func passed(deadline, now time.Time) bool {
	return !now.Before(deadline) || now.UnixNano() >= deadline.UnixNano()
}

// Expire ends the lease with the given cause if its deadline has passed, and reports whether the lease has ended.
// It is safe to call from any goroutine at any time.
func (l *Lease) Expire(now time.Time, cause error) bool {
	l.mu.Lock()
	if !l.ended && !passed(l.deadline, now) {
		l.mu.Unlock()
		return false
	}
	return l.endAndUnlock(cause)
}

// RanOutError reports that a lease expired. It matches holdfast.ErrLost.
type RanOutError struct{ Name string }

func (e *RanOutError) Error() string {
	return fmt.Sprintf("%v: %s: its lease expired", errs.ErrLost, errs.Quote(e.Name))
}

// Unwrap returns ErrLost.
func (e *RanOutError) Unwrap() error { return errs.ErrLost }

// RanOut returns a [RanOutError] for l.
func (l *Lease) RanOut() error { return &RanOutError{l.Name} }

// Lose ends the lease with the given cause, regardless of its deadline.
func (l *Lease) Lose(cause error) {
	l.mu.Lock()
	l.endAndUnlock(cause)
}

// endAndUnlock ends the lease, and releases l.mu before it notifies the holder. It always returns true.
func (l *Lease) endAndUnlock(cause error) bool {
	first := !l.ended
	l.ended = true
	l.mu.Unlock()
	if first && l.Holder != nil {
		l.Holder.LeaseEnded(l, cause)
	}
	return true
}

// Close ends the lease without reporting a loss. Use it when the hold is released. Call [Watchdog.Stop] as well,
// or the lease may still be renewed.
func (l *Lease) Close() {
	l.mu.Lock()
	l.ended = true
	l.mu.Unlock()
}

// Over reports whether the lease has ended. Unlike [Lease.Ended], it doesn't check the deadline.
func (l *Lease) Over() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.ended
}
