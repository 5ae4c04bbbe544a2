// Package errs defines the errors that all packages of the module return. The root package aliases them, so
// callers import nothing else.
package errs

import (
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
	ErrReleaseFailed = errors.New("holdfast: the work is done, and only the release failed")
	ErrNoOwner       = errors.New("holdfast: context carries no owner")
	ErrReentry       = errors.New("holdfast: owner holds it already")
	ErrUpgrade       = errors.New("holdfast: a reader can't become the writer")
	ErrDeadlock      = errors.New("holdfast: deadlock")
	ErrNotReplicated = errors.New("holdfast: too few replicas acknowledged")
	ErrClosed        = errors.New("holdfast: client closed")
	ErrNoLeader      = errors.New("holdfast: nobody leads")
	ErrNotLeader     = errors.New("holdfast: this client doesn't lead")
	ErrEvicts        = errors.New("holdfast: Redis may throw locks away")
	ErrNoPubSub      = errors.New("holdfast: no notifications, so waiters poll")
	ErrUncertain     = errors.New("holdfast: outcome unknown")
	ErrInvalid       = errors.New("holdfast: invalid argument")
	ErrUnavailable   = errors.New("holdfast: Redis is unavailable")
	ErrDenied        = errors.New("holdfast: refused by Redis")
)

// ErrHeldTooLong matches ErrLost.
var ErrHeldTooLong = fmt.Errorf("%w: held too long", ErrLost)

// NotAcquiredError reports that a lock is held by somebody else, or that too few permits are available.
// It matches ErrNotAcquired. Its fields describe the last attempt.
type NotAcquiredError struct {
	// Name is the name of the lock or other primitive.
	Name string
	// Remaining is the holder's remaining lease, or the time until enough permits may be free. It is negative
	// if there is no expiry or the time is unknown.
	Remaining time.Duration
	// Holder is the holder ID as stored in Redis: <client id>:<owner id>:<number>, or <client id>:<thread id>
	// for Redisson. It has the prefix "done." while a released lock stays reserved for its minimum hold time.
	// It is empty if the holder is unknown.
	Holder string
	// Wanted is the number of permits requested, and Free the number that was available. Both are 0 for a lock.
	Wanted, Free int64
	// Unset reports that the semaphore's number of permits was never set or was deleted.
	Unset bool
}

func (e *NotAcquiredError) Error() string {
	prefix := fmt.Sprintf("%v: %s", ErrNotAcquired, Quote(e.Name))
	switch {
	case e.Unset:
		return fmt.Sprintf("%s: wanted %d, but the number of permits was never set or was deleted; call TrySetPermits, or use WithLimit on an ExpirableSemaphore",
			prefix, e.Wanted)
	case e.Wanted > 0 && e.Remaining < 0:
		return fmt.Sprintf("%s: wanted %d, free %d", prefix, e.Wanted, e.Free)
	case e.Wanted > 0:
		return fmt.Sprintf("%s: wanted %d, free %d; enough may be free in %v", prefix, e.Wanted, e.Free, e.Remaining)
	}
	holder, released := strings.CutPrefix(e.Holder, "done.")
	client, _, hasClient := strings.Cut(holder, ":")
	switch {
	case released:
		return fmt.Sprintf("%s was released by %s and stays reserved for another %v", prefix, client, e.Remaining)
	case e.Remaining < 0 && hasClient:
		return fmt.Sprintf("%s is held by %s and has no expiry: the key was written or persisted manually", prefix, client)
	case e.Remaining < 0:
		return prefix + " is held"
	case hasClient:
		return fmt.Sprintf("%s is held by %s for up to %v, unless its lease is renewed", prefix, client, e.Remaining)
	}
	return fmt.Sprintf("%s is held for up to %v, unless its lease is renewed", prefix, e.Remaining)
}

// Is reports whether target is ErrNotAcquired.
func (e *NotAcquiredError) Is(target error) bool { return target == ErrNotAcquired }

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
