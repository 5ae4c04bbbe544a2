package errs

import (
	"errors"
	"fmt"
	"strings"
	"time"
)

// NotAcquiredError reports that a lock is held by somebody else, or that too few permits are available.
// It matches ErrNotAcquired. Its fields describe the last attempt.
type NotAcquiredError struct {
	// Name is the name of the lock or other primitive.
	Name string
	// Remaining is the holder's remaining lease, or the time until enough permits may be free. It is negative
	// if there is no expiry or the time is unknown, and 0 while a free lock is passing to another waiter.
	Remaining time.Duration
	// Holder is the holder ID as stored in Redis: <client id>:<owner id>:<number>, or <client id>:<thread id>
	// for Redisson. It has the prefix "done." while a released lock stays reserved for its minimum hold time.
	// It is empty if the holder is unknown.
	Holder string
	// Wanted is the number of permits requested, and Free the number that was available. Both are 0 for a lock.
	Wanted, Free int64
	// Unset reports that the semaphore's number of permits was never set or was deleted.
	Unset bool
	// Note is what else is known about the cause, for people to read. It is usually empty.
	Note string
	// Member is the name of the busy lock if Name is that of a multi lock, and otherwise empty. If multi locks are nested, it
	// names the single lock.
	Member string
}

// UnsetAdvice describes a semaphore that has no number of permits.
const UnsetAdvice = "the number of permits was never set or was deleted; call TrySetPermits, or use WithLimit on an ExpirableSemaphore"

// WithNote adds a note to the text of err, if err matches ErrNotAcquired. A *NotAcquiredError keeps its type.
func WithNote(err error, note string) error {
	if busy, ok := err.(*NotAcquiredError); ok { //nolint:errorlint // a wrapper has its own text
		noted := *busy
		noted.Note = strings.TrimPrefix(busy.Note+"; "+note, "; ")
		return &noted
	}
	if errors.Is(err, ErrNotAcquired) {
		return fmt.Errorf("%w; %s", err, note)
	}
	return err
}

func (e *NotAcquiredError) Error() string {
	if e.Note != "" {
		return e.describe() + "; " + e.Note
	}
	return e.describe()
}

func (e *NotAcquiredError) describe() string {
	prefix := fmt.Sprintf("%v: %s", ErrNotAcquired, Quote(e.Name))
	switch {
	case e.Unset:
		return fmt.Sprintf("%s: wanted %d, but %s", prefix, e.Wanted, UnsetAdvice)
	case e.Wanted > 0 && e.Remaining <= 0:
		return fmt.Sprintf("%s: wanted %d, free %d", prefix, e.Wanted, e.Free)
	case e.Wanted > 0:
		return fmt.Sprintf("%s: wanted %d, free %d; enough may be free in %v", prefix, e.Wanted, e.Free, e.Remaining)
	}
	holder, released := strings.CutPrefix(e.Holder, "done.")
	client, _, hasClient := strings.Cut(holder, ":")
	switch {
	case released && e.Remaining <= 0:
		return fmt.Sprintf("%s was released by %s and is still reserved", prefix, client)
	case e.Remaining == 0 && hasClient:
		return fmt.Sprintf("%s is held by %s", prefix, client)
	case e.Remaining == 0:
		return prefix + " is busy: it may be passing to another waiter"
	case released:
		return fmt.Sprintf("%s was released by %s and stays reserved for another %v", prefix, client, e.Remaining)
	case e.Remaining < 0 && hasClient:
		return fmt.Sprintf("%s is held by %s and has no expiry: the key was written or persisted manually", prefix, client)
	case e.Remaining < 0:
		return prefix + " is held"
	case hasClient:
		return fmt.Sprintf("%s is held by %s for up to %v, unless its lease is renewed", prefix, client, e.Remaining)
	}
	// Without a holder the lock may be free, and kept for a waiter. The time is then no lease.
	return fmt.Sprintf("%s is busy; another attempt may succeed in %v", prefix, e.Remaining)
}

// Is reports whether target is ErrNotAcquired.
func (e *NotAcquiredError) Is(target error) bool { return target == ErrNotAcquired }

// HolderIn returns the holder ID that a *NotAcquiredError in err names, or "".
func HolderIn(err error) string {
	if busy, ok := errors.AsType[*NotAcquiredError](err); ok {
		return busy.Holder
	}
	return ""
}

// Renamed returns a copy of a member's error for the multi lock or quorum with the given name.
func Renamed(member NotAcquiredError, name string) *NotAcquiredError {
	member.Name = name
	return &member
}
