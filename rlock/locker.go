package rlock

import (
	"context"
	"time"
)

// Locker is the interface that every kind of lock implements.
//
// A call re-enters a lock if its context derives from the [Hold.Context] of the lock's latest hold.
// Every other call waits, whichever goroutine makes it. Code that relies on thread-based ownership
// can set an explicit owner with holdfast.WithOwner.
//
// The errors named below are variables of package holdfast. Test for them with errors.Is.
type Locker interface {
	// Name returns the name of the lock.
	Name() string

	// Lock blocks until it acquires the lock or ctx is done. It keeps retrying while Redis is
	// unresponsive. With the option Wait, it behaves like TryLock.
	//
	// After an error the caller holds nothing. If Redis grants the lock after the call has failed,
	// the lock is released in the background. If Redis stops responding just as ctx is done, Lock
	// may return about 50 ms late.
	//
	// ctx is still used after Lock returns, by the hold and by that background release. It must not
	// be a pooled context such as a *gin.Context.
	//
	// Errors:
	//   - The context's error, together with the last error from Redis, if any.
	//   - ErrInvalid for an invalid name or option, or if the key holds another kind of value.
	//   - ErrReentry if the call would re-enter a lock that is not reentrant.
	//   - ErrUpgrade if the holder of a read lock requests the write lock.
	//   - ErrDeadlock if the call is chosen as the victim of a deadlock; see
	//     holdfast.WithDeadlockBreaking.
	//   - ErrNotReplicated, ErrDenied, ErrClosed.
	Lock(ctx context.Context, opts ...Option) (*Hold, error)

	// TryLock makes one attempt to acquire the lock. With the option Wait(d), it waits for up to d.
	//
	// Errors are those of Lock, and:
	//   - ErrNotAcquired if the lock is busy. The error is a *NotAcquiredError, which has the
	//     remaining lease.
	//   - ErrUnavailable if Redis doesn't reply within d. Without Wait, the limit is the command
	//     timeout (3 s by default, see holdfast.WithCommandTimeout).
	TryLock(ctx context.Context, opts ...Option) (*Hold, error)

	// Unlock releases one hold, which ctx identifies. It looks at the holds that were acquired with ctx and the holds
	// that are nested in them, and releases the latest. If there are no such holds, it looks at the holds whose
	// contexts ctx derives from, and releases the innermost. It sends the release even if ctx is already done.
	//
	// Prefer [Hold.Unlock]. A context that has neither a hold nor an explicit owner releases nothing, even if it
	// was passed to Lock, because another goroutine may have locked with the same context. The client then logs a
	// warning, as for IsHeld.
	//
	// Errors:
	//   - ErrNoOwner if ctx derives from no hold and has no explicit owner.
	//   - ErrNotHeld if there is no hold to release. The error is a *NotHeldError, which has the
	//     reason. If the hold was lost, the error also matches ErrLost. A client remembers at least its
	//     latest 16,384 lost holds that haven't been unlocked.
	//   - ErrUncertain if Redis doesn't reply within the command timeout, or if ctx is done first.
	//     The release continues in the background.
	//   - ErrDenied, ErrClosed.
	Unlock(ctx context.Context) error

	// ForceUnlock releases the lock regardless of who holds it. It reports whether it removed a
	// holder or a reservation (see AtLeast). A holder in this client loses its hold immediately.
	// Holders in other clients notice the loss within a third of their client's lease.
	//
	// ForceUnlock reads the holder ID, and then removes that ID. A contended lock can pass to the next holder between
	// these two steps. If the next holder has the same holder ID (see [Hold.Owner]), ForceUnlock removes that holder.
	// If the next holder has a new ID, ForceUnlock removes no holder.
	//
	// Errors:
	//   - ErrInvalid if the key holds another kind of value. The key is left unchanged.
	//   - ErrUncertain if Redis doesn't reply within the command timeout, or if ctx is done first.
	//   - ErrUnavailable, ErrDenied, ErrClosed, the context's error.
	ForceUnlock(ctx context.Context) (bool, error)

	// IsLocked reports whether the lock is held or reserved (see AtLeast).
	//
	// If IsLocked gets no answer from Redis, as in an outage or if ctx is done, it returns an error together with a
	// result from the client's own state. That result is true if this client has a hold whose lease hasn't ended.
	//
	// IsLocked and TTL always query Redis. IsHeld and HoldCount query it only if the client knows of a hold
	// for ctx. The queries go to the primary, even if a cluster client is configured to read from replicas.
	// A client that was opened on a replica gets stale replies without an error, also from ForceUnlock; Client.Ping
	// detects that.
	//
	// Errors: ErrUnavailable, ErrDenied, ErrInvalid, ErrClosed, the context's error.
	IsLocked(ctx context.Context) (bool, error)

	// IsHeld reports whether ctx derives from a hold of the lock, or has an explicit owner that holds it.
	//
	// Without an explicit owner, IsHeld is false for the context that was passed to Lock, unless that call was a
	// re-entry. The reason is that another goroutine may have locked with the same context. If IsHeld is called with
	// such a context, the client logs a warning, at most once an hour for each line that calls IsHeld. Don't use IsHeld
	// to decide whether to unlock: keep the Hold, and defer its Unlock.
	//
	// If Redis replies, its answer is the result. Without a reply, as in an outage or if ctx is done, IsHeld returns an
	// error together with a result from the client's own state. That result is true until the hold's lease ends, so a
	// caller that ignores the error still unlocks. The client updates its state when a renewal finds that the lock was
	// lost, but not when a query such as IsHeld finds that.
	//
	// Errors are those of IsLocked, and ErrNoOwner if ctx derives from no hold and has no explicit owner.
	IsHeld(ctx context.Context) (bool, error)

	// HoldCount returns the number of holds, including re-entries, if IsHeld would report true. Otherwise it returns 0.
	// Errors are those of IsHeld. Without a reply from Redis, HoldCount returns the error together with the count from
	// the client's own state.
	HoldCount(ctx context.Context) (int, error)

	// TTL returns the time until the lock expires unless it is renewed. The result is 0 if the lock
	// is free, and negative if it has no expiry. Errors are those of IsLocked.
	TTL(ctx context.Context) (time.Duration, error)

	// Do acquires the lock as Lock does, calls fn with the hold's Context, and releases the lock.
	// It releases the lock even if fn panics.
	//
	// Client.Shutdown cancels the context of fn with the cause ErrClosed, and leaves the lock to fn until it returns. If fn
	// stops before its work is done, it must return an error.
	//
	// Errors:
	//   - ErrInvalid if fn is nil.
	//   - Those of Lock. In that case fn is not called.
	//   - The error from fn. Do passes it on, so ErrNotAcquired can also mean that fn did a part of its work and then
	//     failed to acquire another lock. NotAcquiredError.Name tells which lock was busy.
	//   - ErrClosed, in addition to an error from fn, if Shutdown has canceled fn. If fn returns nil, so does Do.
	//   - ErrLost, ErrNotHeld or ErrClosed, in addition to any error from fn, if the hold had ended before fn returned.
	//     [Hold.Unlock] says when a loss can go unreported.
	//
	// If only the release fails, Do returns exactly what fn returned. The release continues in the background, and at worst
	// the lock stays busy until its lease expires. The client logs the failure, and observers get it in the event Released.
	Do(ctx context.Context, fn func(ctx context.Context) error, opts ...Option) error
}
