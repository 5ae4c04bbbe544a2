// Package errs holds the errors that every package of the module returns. The
// root aliases them, so a caller needs to import nothing else.
package errs

import (
	"errors"
	"fmt"
	"reflect"
	"strings"
	"time"
)

// Sentinels: what a caller branches on with errors.Is.
var (
	ErrNotAcquired   = errors.New("holdfast: not acquired")
	ErrNotHeld       = errors.New("holdfast: not held")
	ErrLost          = errors.New("holdfast: hold lost")
	ErrReleased      = errors.New("holdfast: hold released")
	ErrNoOwner       = errors.New("holdfast: context carries no owner")
	ErrReentry       = errors.New("holdfast: owner holds it already")
	ErrUpgrade       = errors.New("holdfast: a reader can't become the writer")
	ErrNotReplicated = errors.New("holdfast: too few replicas acknowledged")
	ErrClosed        = errors.New("holdfast: client closed")
	ErrNoLeader      = errors.New("holdfast: nobody leads")
	ErrNotLeader     = errors.New("holdfast: this client doesn't lead")
	ErrEvicts        = errors.New("holdfast: Redis may throw locks away")
	ErrUncertain     = errors.New("holdfast: outcome unknown")
	ErrInvalid       = errors.New("holdfast: invalid argument")
	ErrUnavailable   = errors.New("holdfast: Redis is unavailable")
	ErrDenied        = errors.New("holdfast: refused by Redis")
)

// NotAcquiredError says that somebody else holds the name. It matches
// ErrNotAcquired.
type NotAcquiredError struct {
	Name string
	// Remaining is how long the present holder's lease still ran when Redis
	// was last asked; negative if it has no expiry or isn't known.
	Remaining time.Duration
	// Holder is who held the lock when Redis was last asked, as it stands there: <client
	// id>:<owner id>:<number>, of Redisson <client id>:<thread id>. Empty: not known.
	Holder string
	// Wanted is how many permits were asked for, and Free how many there were
	// when Redis was last asked. Both are 0 for a lock.
	Wanted, Free int64
	// Unset says that the semaphore had no number when Redis was last asked: it was
	// never set, or is gone.
	Unset bool
}

func (e *NotAcquiredError) Error() string {
	switch {
	case e.Unset:
		return fmt.Sprintf("%v: %s: wanted %d, but the number of permits was never set or was deleted; call TrySetPermits", ErrNotAcquired, Quote(e.Name), e.Wanted)
	case e.Wanted > 0 && e.Remaining < 0:
		return fmt.Sprintf("%v: %s: wanted %d, free %d", ErrNotAcquired, Quote(e.Name), e.Wanted, e.Free)
	case e.Wanted > 0:
		return fmt.Sprintf("%v: %s: wanted %d, free %d; enough may be free in %v", ErrNotAcquired, Quote(e.Name), e.Wanted, e.Free, e.Remaining)
	}
	holder, done := strings.CutPrefix(e.Holder, "done.")
	client, _, ours := strings.Cut(holder, ":")
	switch {
	case done:
		return fmt.Sprintf("%v: %s was released by %s and stays reserved for another %v", ErrNotAcquired, Quote(e.Name), client, e.Remaining)
	case e.Remaining < 0 && ours:
		return fmt.Sprintf("%v: %s is held by %s and has no expiry: the key was written or persisted manually", ErrNotAcquired, Quote(e.Name), client)
	case e.Remaining < 0:
		return fmt.Sprintf("%v: %s is held", ErrNotAcquired, Quote(e.Name))
	case ours:
		return fmt.Sprintf("%v: %s is held by %s for up to %v, unless its lease is renewed", ErrNotAcquired, Quote(e.Name), client, e.Remaining)
	}
	return fmt.Sprintf("%v: %s is held for up to %v, unless its lease is renewed", ErrNotAcquired, Quote(e.Name), e.Remaining)
}

// Is reports whether target is ErrNotAcquired.
func (e *NotAcquiredError) Is(target error) bool { return target == ErrNotAcquired }

// Reason says why a name isn't held.
type Reason int

// The three ways of not holding a name.
const (
	NeverHeld Reason = iota
	Lost
	GivenBack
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

// NotHeldError says that the caller doesn't hold the name, and why. It matches
// ErrNotHeld, and ErrLost too if Reason is Lost.
type NotHeldError struct {
	Name   string
	Reason Reason
	// Lease is the fixed lease that was over before the work was, and Ago how long before: 0 if
	// that isn't why.
	Lease, Ago time.Duration
}

func (e *NotHeldError) Error() string {
	if e.Lease > 0 {
		return fmt.Sprintf("%v: %s: fixed lease of %v expired %v ago; use a longer Lease, or omit it for automatic renewal", ErrNotHeld, Quote(e.Name), e.Lease, e.Ago.Round(time.Millisecond))
	}
	return fmt.Sprintf("%v: %s: %v", ErrNotHeld, Quote(e.Name), e.Reason)
}

// Is reports whether target is ErrNotHeld, or ErrLost for a lost hold.
func (e *NotHeldError) Is(target error) bool {
	return target == ErrNotHeld || target == ErrLost && e.Reason == Lost
}

// HoldEnded is the error of a call about a hold that has ended for this reason.
func HoldEnded(name string, why error) error {
	switch {
	case errors.Is(why, ErrClosed):
		return fmt.Errorf("%w: the hold on %s ended when the client closed", ErrClosed, Quote(name))
	case errors.Is(why, ErrLost):
		return &NotHeldError{Name: name, Reason: Lost}
	}
	return &NotHeldError{Name: name, Reason: GivenBack}
}

// NotReplicatedError says how many replicas acknowledged in time, and how many
// should have. It matches ErrNotReplicated.
type NotReplicatedError struct {
	Acks, Want int
	// Timeout is how long they had at most.
	Timeout time.Duration
}

func (e *NotReplicatedError) Error() string {
	return fmt.Sprintf("%v: %d of %d within %v", ErrNotReplicated, e.Acks, e.Want, e.Timeout)
}

// Is reports whether target is ErrNotReplicated.
func (e *NotReplicatedError) Is(target error) bool { return target == ErrNotReplicated }

// Failed is the error of a call that got no answer, or a refusal; ErrUncertain, too, if its command may have run.
func Failed(what, name string, cause error, maybeRan bool) error {
	err := fmt.Errorf("holdfast: %s %s: %w", what, Quote(name), cause)
	if maybeRan {
		return fmt.Errorf("%w: %w", ErrUncertain, err)
	}
	return err
}

// WithLastError adds to the error of a caller that has left what it met last, if anything. A refusal or a loss is
// told in words only: the call hasn't ended with that.
func WithLastError(left, last error) error {
	switch {
	case left == nil, last == nil:
		return left
	case !errors.Is(last, ErrUnavailable) && (errors.Is(last, ErrNotAcquired) || errors.Is(last, ErrLost)):
		return fmt.Errorf("%w (%v)", left, last) //nolint:errorlint // see above
	}
	return fmt.Errorf("%w (%w)", left, last)
}

// Invalid makes an ErrInvalid whose text says what is wrong and how to mend it.
func Invalid(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrInvalid, fmt.Sprintf(format, args...))
}

// IsNil reports whether an argument is nil, or a pointer that is.
func IsNil(arg any) bool {
	v := reflect.ValueOf(arg)
	return arg == nil || v.Kind() == reflect.Pointer && v.IsNil()
}

// maxQuoted keeps a 64 KiB name from filling a log line.
const maxQuoted = 80

// Quote renders a name for an error text: quoted, and cut if it is long.
func Quote(name string) string {
	if len(name) <= maxQuoted {
		return fmt.Sprintf("%q", name)
	}
	return fmt.Sprintf("%q… (%d bytes)", name[:maxQuoted], len(name))
}

// QuoteAll renders keys for an error text: the first dozen, since a batch carries many.
func QuoteAll(keys []string) string { return fmt.Sprintf("%.200q", keys[:min(len(keys), 12)]) }
