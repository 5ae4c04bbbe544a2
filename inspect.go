package holdfast

import (
	"context"
	"iter"

	"github.com/holdfast-go/holdfast/inspect"
	"github.com/holdfast-go/holdfast/internal/lock"
)

// What inspection returns.
type (
	// Info is what stood at a name at one moment: see [inspect.Info].
	Info = inspect.Info
	// Kind says which primitive stands at a name: see [inspect.Kind].
	Kind = inspect.Kind
	// Holder is an owner that is in: see [inspect.Holder].
	Holder = inspect.Holder
	// Waiter is an owner that waits: see [inspect.Waiter].
	Waiter = inspect.Waiter
	// HeldPermit is a permit that is out and expires: see [inspect.Permit].
	HeldPermit = inspect.Permit
	// Rate is the setting of a rate limiter: see [inspect.Rate].
	Rate = inspect.Rate
)

// Kinds of what stands at a name. What looks the same in Redis has one name here:
// a lock is plain, non-reentrant, spin, or fair without anybody waiting for it.
const (
	KindFree        = inspect.Free
	KindLock        = inspect.Lock
	KindFairLock    = inspect.FairLock
	KindFencedLock  = inspect.FencedLock
	KindRWLock      = inspect.RWLock
	KindSemaphore   = inspect.Semaphore
	KindExpirable   = inspect.ExpirableSemaphore
	KindLatch       = inspect.Latch
	KindCounter     = inspect.Counter // a semaphore, a latch, or a number of somebody's own
	KindRateLimiter = inspect.RateLimiter
	KindUnknown     = inspect.Unknown
)

// Inspect returns what stands at a name: which primitive, who holds it, who waits,
// until when. One round trip; all of it is of one moment. It changes nothing. A name
// without anything is an Info of KindFree, something that is no primitive one of
// KindUnknown; neither is an error. Errors: ErrInvalid for a bad name; ErrUnavailable
// if no answer came within the command timeout; ErrDenied; ErrClosed; the context's.
func (c *Client) Inspect(ctx context.Context, name string) (Info, error) {
	return inspect.One(ctx, c.services, name)
}

// Locks goes through all names that match a pattern of Redis (h*llo, h?llo,
// h[ae]llo) and have a primitive: locks of all kinds, semaphores, latches, rate
// limiters, each once. Numbers of other programs look like semaphores, and are
// shown as KindCounter; what is no primitive is left out. Locks that are free
// don't exist in Redis, except for the tokens of fenced ones.
//
//	for info, err := range client.Locks(ctx, "order:*") { … }
//
// Names are those given to this client: a prefix (WithPrefix) or a NameMapper that
// puts something around them is put around the pattern, and taken off again. With
// any other mapper the pattern is one for keys, and Name is the key.
//
// The server is asked with SCAN, a thousand keys at a time, on a cluster one
// master after the other, and names are read with pipelines. Each Info is of one
// moment, all together are not; what is there from the beginning to the end is
// found. It remembers the names that it has seen.
//
// An error without a name ends the sequence: ErrInvalid for an empty pattern,
// ErrUnavailable, ErrDenied, ErrClosed, the context's. One with a name (a key that
// this user may not read) doesn't.
func (c *Client) Locks(ctx context.Context, pattern string) iter.Seq2[Info, error] {
	return inspect.All(ctx, c.services, pattern)
}

// Watch returns what stands at a name now, and again whenever that changes: an owner
// comes or goes, somebody waits, a number moves. That leases run down or are renewed is
// no change. It looks when news of the name is published, and at least once a second;
// what comes and goes in between isn't seen.
//
// It ends with an error: ErrInvalid for a bad name, ErrDenied, ErrClosed, the
// context's. While Redis doesn't answer it says so once, with ErrUnavailable and
// the name, and goes on.
func (c *Client) Watch(ctx context.Context, name string) iter.Seq2[Info, error] {
	return inspect.Watch(ctx, c.services, name)
}

// HeldLock is a hold of this process, as Client.Holds lists it. Fields:
//
//	Name string       of the lock
//	Kind string       "lock", "fair", "read", …
//	Owner string      the holder in Redis
//	Since time.Time   when it was granted
//	Where string      file and line of the call that took it
//
// Where is unknown for a call that is itself a go statement. For a job of module schedule it is a
// line of that module.
type HeldLock = lock.HeldLock

// Holds lists the locks that this client holds now, the oldest first: what to look at when a
// call hangs that should not. It asks nobody. Locks of a MultiLock are listed one by one,
// permits aren't.
func (c *Client) Holds() []HeldLock { return lock.Holds(c.services) }
