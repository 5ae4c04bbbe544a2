// Package errs defines the errors that all packages of the module return. The root package aliases them, so
// callers import nothing else.
package errs

import (
	"cmp"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"time"
)

// Sentinel errors, for errors.Is. The root package documents each.
var (
	ErrNotAcquired   = errors.New("holdfast: not acquired")
	ErrNotHeld       = errors.New("holdfast: not held")
	ErrLost          = errors.New("holdfast: hold lost")
	ErrReleased      = errors.New("holdfast: hold released")
	ErrNoOwner       = errors.New("holdfast: context carries no owner")
	ErrReentry       = errors.New("holdfast: owner holds it already")
	ErrUpgrade       = errors.New("holdfast: a reader can't become the writer")
	ErrDeadlock      = errors.New("holdfast: deadlock")
	ErrNotReplicated = errors.New("holdfast: too few replicas acknowledged")
	ErrClosed        = errors.New("holdfast: client closed")
	ErrNoLeader      = errors.New("holdfast: nobody leads")
	ErrNotLeader     = errors.New("holdfast: this client doesn't lead")
	ErrEvicts        = errors.New("holdfast: Redis may evict keys")
	ErrNoPubSub      = errors.New("holdfast: no notifications, so waiters poll")
	ErrUncertain     = errors.New("holdfast: outcome unknown")
	ErrInvalid       = errors.New("holdfast: invalid argument")
	ErrUnavailable   = errors.New("holdfast: Redis is unavailable")
	ErrDenied        = errors.New("holdfast: refused by Redis")
)

// ErrHeldTooLong matches ErrLost.
var ErrHeldTooLong = fmt.Errorf("%w: held too long", ErrLost)

// sentinels lists all of the above.
var sentinels = []error{
	ErrNotAcquired, ErrNotHeld, ErrLost, ErrReleased, ErrNoOwner, ErrReentry, ErrUpgrade, ErrDeadlock,
	ErrNotReplicated, ErrClosed, ErrNoLeader, ErrNotLeader, ErrEvicts, ErrNoPubSub, ErrUncertain, ErrInvalid,
	ErrUnavailable, ErrDenied, ErrHeldTooLong,
}

// Reason is why the caller doesn't hold a lock or permit.
type Reason int

// The reasons of a NotHeldError.
const (
	NeverHeld Reason = iota // the owner never held it
	Lost                    // its lease expired, or it was removed from Redis
	GivenBack               // it was already released
)

func (r Reason) String() string {
	switch r {
	case Lost:
		return "expired or lost"
	case GivenBack:
		return "already released"
	default:
		return "never held by this owner"
	}
}

// NotHeldError reports that the caller doesn't hold a lock or permit. It matches ErrNotHeld, and also ErrLost
// if Reason is Lost.
type NotHeldError struct {
	// Name is the name of the lock or semaphore.
	Name string
	// Reason is why it isn't held.
	Reason Reason
	// Lease and Ago are set if a fixed lease expired before the work finished. Lease is its duration, and Ago
	// the time since it expired. Otherwise both are 0.
	Lease, Ago time.Duration
}

func (e *NotHeldError) Error() string {
	if e.Lease > 0 {
		return fmt.Sprintf("%v: %s: fixed lease of %v expired %v ago; use a longer Lease, or omit it for automatic renewal",
			ErrNotHeld, Quote(e.Name), e.Lease, e.Ago.Round(time.Millisecond))
	}
	return fmt.Sprintf("%v: %s: %v", ErrNotHeld, Quote(e.Name), e.Reason)
}

// Is reports whether target is ErrNotHeld, or ErrLost for a lost hold.
func (e *NotHeldError) Is(target error) bool {
	return target == ErrNotHeld || (target == ErrLost && e.Reason == Lost)
}

// HoldEnded returns the error of a call on a hold that has ended with the given cause.
func HoldEnded(name string, cause error) error {
	switch {
	case errors.Is(cause, ErrClosed):
		return fmt.Errorf("%w: the hold on %s ended when the client closed", ErrClosed, Quote(name))
	case errors.Is(cause, ErrHeldTooLong):
		return &overdueError{NotHeldError{Name: name, Reason: Lost}, cause}
	case errors.Is(cause, ErrLost):
		return &NotHeldError{Name: name, Reason: Lost}
	}
	return &NotHeldError{Name: name, Reason: GivenBack}
}

// overdueError is a NotHeldError that also matches ErrHeldTooLong.
type overdueError struct {
	notHeld NotHeldError
	cause   error
}

func (e *overdueError) Error() string   { return e.cause.Error() }
func (e *overdueError) Unwrap() []error { return []error{&e.notHeld, e.cause} }

// NotReplicatedError reports that too few replicas acknowledged a write in time. It matches ErrNotReplicated.
type NotReplicatedError struct {
	// Acks is the number of replicas that acknowledged, and Want the number required.
	Acks, Want int
	// Timeout is how long the server waited for them.
	Timeout time.Duration
}

func (e *NotReplicatedError) Error() string {
	return fmt.Sprintf("%v: %d of %d within %v", ErrNotReplicated, e.Acks, e.Want, e.Timeout)
}

// Is reports whether target is ErrNotReplicated.
func (e *NotReplicatedError) Is(target error) bool { return target == ErrNotReplicated }

// Failed returns the error of a call whose command got no reply or was rejected. If the command may have run,
// the error also matches ErrUncertain.
func Failed(op, name string, cause error, maybeRan bool) error {
	err := fmt.Errorf("holdfast: %s %s: %w", op, Quote(name), cause)
	if maybeRan {
		return fmt.Errorf("%w: %w", ErrUncertain, err)
	}
	return err
}

// WithLastError adds the error of the last attempt, if any, to the error of a canceled call. A busy or lost
// result only appears in the text: it isn't why the call ended, so errors.Is must not match it.
func WithLastError(cancelErr, last error) error {
	switch {
	case cancelErr == nil, last == nil:
		return cancelErr
	case !errors.Is(last, ErrUnavailable) && (errors.Is(last, ErrNotAcquired) || errors.Is(last, ErrLost)):
		return fmt.Errorf("%w (%v)", cancelErr, last) //nolint:errorlint // see above
	}
	return fmt.Errorf("%w (%w)", cancelErr, last)
}

// MentionsTimeout reports whether Redis was unavailable because of a timeout, so that it may only be slow. It reads the
// text, because an error doesn't wrap the failure of another call that it quotes. Use it only for advice.
func MentionsTimeout(err error) bool {
	return errors.Is(err, ErrUnavailable) && (strings.Contains(err.Error(), "i/o timeout") || strings.Contains(err.Error(), "timed out"))
}

// Invalid returns an error that matches ErrInvalid. Its text should say what is wrong and how to fix it.
func Invalid(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrInvalid, fmt.Sprintf(format, args...))
}

// IsNil reports whether arg is nil or a nil pointer.
func IsNil(arg any) bool {
	v := reflect.ValueOf(arg)
	return arg == nil || (v.Kind() == reflect.Pointer && v.IsNil())
}

// maxQuoted keeps a 64 KiB name from filling a log line.
const maxQuoted = 80

// Quote quotes a name for an error text, and truncates it if it is long.
func Quote(name string) string {
	if len(name) <= maxQuoted {
		return fmt.Sprintf("%q", name)
	}
	return fmt.Sprintf("%q… (%d bytes)", name[:maxQuoted], len(name))
}

// QuoteAll quotes keys for an error text. It shows only the first dozen, because a batch can have many.
func QuoteAll(keys []string) string { return fmt.Sprintf("%.200q", keys[:min(len(keys), 12)]) }

// Join is like errors.Join, but doesn't wrap a single error.
func Join(first, second error) error {
	if first == nil || second == nil {
		return cmp.Or(first, second)
	}
	return errors.Join(first, second)
}
