package watchdog

import (
	"fmt"
	"sync"
	"time"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/lease"
)

// Lease is trust in one key until a deadline. The deadline has passed when the
// monotonic or the wall clock says so: a machine that is suspended stops the
// first, and only the second shows it. Fill in the fields, call Extend, and give it to Keep.
type Lease struct {
	Name  string // the user's
	Key   string
	Kind  string // for events
	Field string // the holder's, in the key
	// Renew is a comparable value that tells Config.Renew how to renew it. Leases with the same
	// one share batches. It is nil for a lease that isn't renewed.
	Renew  any
	Holder Holder // may be nil

	// Guarded by the watchdog's mutex.
	index       int // among those that are kept, from 1; 0: it isn't
	lastErr     error
	expiryTimer *time.Timer // rings at the deadline, when that is near
	inFlight    int32       // renewals in flight: more than one if an earlier one got no answer in time

	mu       sync.Mutex
	ended    bool
	duration time.Duration
	deadline time.Time // a margin before what was asked for is over
}

// Holder is told when a lease is lost.
type Holder interface {
	// LeaseEnded is called once, when l is lost, with the reason.
	LeaseEnded(l *Lease, why error)
}

// Verdict is what became of one renewal.
type Verdict int

// The three verdicts.
const (
	Unknown Verdict = iota // no answer, or a refusal
	Renewed
	Gone // the key is gone, or belongs to another owner
)

// Result is the verdict on one lease.
type Result struct {
	Verdict Verdict
	Asked   time.Time // the new lease counts from here; zero: from the call of Renew
	Err     error     // why it is Unknown
}

// Extend moves the deadline to a lease of d that was asked for at asked. It
// never moves it back. It reports false if the lease is over.
func (l *Lease) Extend(asked time.Time, d time.Duration) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.ended {
		return false
	}
	if t := asked.Add(d - lease.Margin(d)); t.After(l.deadline) {
		l.deadline, l.duration = t, d
	}
	return true
}

// Deadline is the moment up to which the hold is certainly ours.
func (l *Lease) Deadline() time.Time {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.deadline
}

// Left is how long the hold is certainly ours, by the clock that is first.
func (l *Lease) Left(now time.Time) time.Duration {
	end := l.Deadline()
	return min(end.Sub(now), time.Duration(end.UnixNano()-now.UnixNano()))
}

// Duration is the lease that was asked for.
func (l *Lease) Duration() time.Duration {
	_, d := l.Present()
	return d
}

// Present returns when the present lease was asked for, and how long it is.
func (l *Lease) Present() (asked time.Time, d time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.deadline.Add(lease.Margin(l.duration) - l.duration), l.duration
}

// Passed reports whether now is past the deadline on either clock.
func (l *Lease) Passed(now time.Time) bool { return passed(l.Deadline(), now) }

// Ended reports whether the lease is over, or now is past its deadline.
func (l *Lease) Ended(now time.Time) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.ended || passed(l.deadline, now)
}

func passed(deadline, now time.Time) bool {
	return !now.Before(deadline) || now.UnixNano() >= deadline.UnixNano()
}

// Expire ends the lease if its deadline has passed, and reports whether it is
// over. It may be called from anywhere, at any time.
func (l *Lease) Expire(now time.Time, why error) bool {
	l.mu.Lock()
	if !l.ended && !passed(l.deadline, now) {
		l.mu.Unlock()
		return false
	}
	return l.endLocked(why)
}

// RanOutError is ErrLost for a lease that ended by itself.
type RanOutError struct{ Name string }

func (e *RanOutError) Error() string {
	return fmt.Sprintf("%v: %s: its lease expired", errs.ErrLost, errs.Quote(e.Name))
}

// Unwrap returns ErrLost.
func (e *RanOutError) Unwrap() error { return errs.ErrLost }

// RanOut is the error for a deadline that has passed.
func (l *Lease) RanOut() error { return &RanOutError{l.Name} }

// Lose ends the lease whatever its deadline.
func (l *Lease) Lose(why error) {
	l.mu.Lock()
	l.endLocked(why)
}

// endLocked needs mu, and lets it go before it calls out.
func (l *Lease) endLocked(why error) bool {
	first := !l.ended
	l.ended = true
	l.mu.Unlock()
	if first && l.Holder != nil {
		l.Holder.LeaseEnded(l, why)
	}
	return true
}

// Close ends the lease without a loss: the hold was released. Call Watchdog.Stop, too, or it may still be renewed.
func (l *Lease) Close() {
	l.mu.Lock()
	l.ended = true
	l.mu.Unlock()
}

// Over reports whether the lease has ended.
func (l *Lease) Over() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.ended
}
