package rlock

import (
	"context"
	"errors"
	"time"

	"github.com/holdfast-go/holdfast/internal/core"
	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/hold"
	"github.com/holdfast-go/holdfast/internal/lease"
	"github.com/holdfast-go/holdfast/internal/lock"
)

// Hold is one acquisition of a lock. Re-entering the lock returns another Hold, and each must be
// released separately.
//
// A Hold that is dropped without Unlock leaks: the lock stays held and renewed until the client
// is closed or the process exits. The client logs where a leaked hold was acquired. It can do so
// after the first renewal (a third of the lease, 10 s by default) and a garbage collection.
type Hold struct{ impl hold.Impl }

// FromContext returns the innermost hold from whose Context ctx derives, and reports whether there
// is one. A function called by Do or Guard can use it to read its fencing token or to call Extend.
//
// For a MultiLock it returns the hold of the member that was acquired last. For a QuorumLock it
// returns the hold of the whole quorum.
func FromContext(ctx context.Context) (*Hold, bool) {
	h, ok := ctx.Value(lease.HolderKey{}).(hold.Impl)
	if !ok {
		return nil, false
	}
	return &Hold{h}, true
}

// kinds maps the kind ID in a handle to the kind of lock that resumes it.
var kinds = map[string]*lock.Kind{
	plainKind.ID:  plainKind,
	fencedKind.ID: fencedKind,
	"spin":        spinKind(ExponentialBackoff{}),
	"fair":        fairKind(5 * time.Minute), // the timeout is unused: Resume doesn't queue
}

// Internal: Kind returns the kind of lock with the given ID in a handle, or nil if this package has
// none. It is only for package holdfast.
func Kind(id string) *lock.Kind { return kinds[id] }

// Internal: Resume resumes a detached hold of a single lock. Only package holdfast can call it; use
// Client.Resume.
func Resume(ctx context.Context, s *core.Services, kind *lock.Kind, h hold.Handle, opts ...Option) (*Hold, error) {
	return asHold(lock.New(s, kind, string(h.Name), false).Resume(ctx, h, opts...))
}

// Name returns the name of the lock. For a MultiLock it returns the members' names, joined by commas.
func (h *Hold) Name() string { return h.impl.Name() }

// Context returns the context for work under the lock. It derives from the context that was passed
// to Lock, and is also canceled when the hold ends. Locking with it re-enters the lock.
//
// When the hold ends, context.Cause returns:
//   - ErrLost if the hold was lost. An expiring hold is canceled before anyone else can acquire the lock.
//   - ErrReleased after Unlock or Detach.
//   - ErrClosed after Client.Close.
//
// For a MultiLock, the context is canceled as soon as any member is lost or released.
//
// Canceling the context that was passed to Lock cancels this context too, but does not release
// the lock. The lock stays held and renewed until Unlock.
// does, too, but the lock stays taken, and is renewed, until Unlock.
func (h *Hold) Context() context.Context { return h.impl.Context() }

// Owner returns the holder ID, which has the form <client id>:<owner id>:<number>. It is the field
// name in the lock's hash in Redis; for a write lock, that field has the suffix ":write". For a
// MultiLock or QuorumLock, Owner returns the holder ID of the first member.
func (h *Hold) Owner() string { return h.impl.Owner() }

// Token returns the fencing token. It is 0 if the lock isn't fenced, and for a MultiLock or QuorumLock.
func (h *Hold) Token() int64 { return h.impl.Token() }

// ExpiresAt returns the time at which the hold expires unless it is renewed. The key in Redis
// expires slightly later. After the hold has ended, ExpiresAt returns the zero time.
//
// A MultiLock's hold expires with its first member. A QuorumLock's hold expires when fewer than a
// majority of its members remain.
func (h *Hold) ExpiresAt() time.Time { return h.impl.ExpiresAt() }

// Unlock releases this hold and no other, and waits for Redis to confirm it. It sends the release
// even if ctx is already done. In that case it waits for 100 ms or four round trips, whichever is
// longer.
//
// Errors:
//   - ErrNotHeld if the hold has already ended. If it was lost, the error also matches ErrLost.
//   - ErrUncertain if Redis doesn't reply within the command timeout (3 s by default, see
//     holdfast.WithCommandTimeout), or if ctx is done first. The release continues in the background.
//   - ErrDenied, ErrClosed.
//
// For a MultiLock, Unlock releases all members and joins their errors, losses first. For a
// QuorumLock it does the same, but returns nil if a majority was released.
func (h *Hold) Unlock(ctx context.Context) error { return h.impl.Unlock(ctx) }

// Extend makes the lease last at least d from now, and waits for Redis to confirm it. It never
// shortens a lease.
//
// Errors:
//   - ErrInvalid if d isn't positive.
//   - ErrNotHeld if the hold has ended. If it was lost, the error also matches ErrLost.
//   - ErrUncertain if Redis doesn't reply within the command timeout, or if ctx is done first. The
//     previous lease still applies.
//   - The context's error if ctx was done before the call. Nothing is sent.
//   - ErrUnavailable, ErrNotReplicated, ErrDenied, ErrClosed.
func (h *Hold) Extend(ctx context.Context, d time.Duration) error {
	if ctx == nil {
		return core.ErrNilContext("extend", h.Name())
	}
	if d <= 0 {
		return errs.Invalid("extend %s by %v: the duration must be positive", errs.Quote(h.Name()), d)
	}
	return h.impl.Extend(ctx, d)
}

// AtLeast sets a minimum hold time: the lock stays reserved for at least d from now, even if the hold
// is released earlier. Use it instead of the option [AtLeast] if you learn only after acquiring
// the lock whether there is work to do.
//
// AtLeast never shortens a minimum hold time. It updates Redis in the background and doesn't block.
//
// Errors:
//   - ErrInvalid if d is less than a millisecond.
//   - ErrNotHeld if the hold has ended. If it was lost, the error also matches ErrLost.
func (h *Hold) AtLeast(d time.Duration) error {
	if err := lease.Check(d, "minimum hold time"); err != nil {
		return err
	}
	return h.impl.ReserveFor(lease.Round(d))
}

// Detach ends the hold without releasing the lock, and returns a handle. Client.Resume turns the
// handle back into a hold, in this process or another. A handle can be resumed only once. The lock
// stays held and the handle stays valid for one lease of this client (30 s by default, see
// holdfast.WithLease).
//
// Errors:
//   - ErrInvalid if the client has other holds of the lock, such as re-entries, or if the members
//     belong to several clients, as those of a QuorumLock do.
//   - ErrNotHeld if the hold has ended.
//   - ErrDenied, ErrUnavailable, ErrClosed. Detach leaves the hold as it was.
//   - ErrUncertain if Redis doesn't reply within the command timeout. The hold has ended, and the
//     lock is released in the background.
//
// A MultiLock detaches each member separately. If that fails for any member, the hold ends and
// all members are released.
func (h *Hold) Detach() (handle string, err error) { return h.impl.Detach() }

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
	// Errors:
	//   - The context's error, together with the last error from Redis, if any.
	//   - ErrInvalid for an invalid name or option, or if the key holds another kind of value.
	//   - ErrReentry if the call would re-enter a lock that is not reentrant.
	//   - ErrUpgrade if the holder of a read lock requests the write lock.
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

	// Unlock releases the latest hold that was acquired with ctx, or is nested in such a hold. If
	// there is none, it releases the innermost hold from whose Context ctx derives. It sends the
	// release even if ctx is already done.
	//
	// Errors:
	//   - ErrNoOwner if ctx derives from no hold and has no explicit owner.
	//   - ErrNotHeld if there is no hold to release. The error is a *NotHeldError, which has the
	//     reason. If the hold was lost, the error also matches ErrLost.
	//   - ErrUncertain if Redis doesn't reply within the command timeout, or if ctx is done first.
	//     The release continues in the background.
	//   - ErrDenied, ErrClosed.
	Unlock(ctx context.Context) error

	// ForceUnlock releases the lock regardless of who holds it. It reports whether the lock was
	// held or reserved (see AtLeast). A holder in this client loses its hold immediately. Holders
	// in other clients notice the loss at their next renewal.
	//
	// Errors:
	//   - ErrInvalid if the key holds another kind of value. The key is left unchanged.
	//   - ErrUncertain if Redis doesn't reply within the command timeout, or if ctx is done first.
	//   - ErrDenied, ErrClosed, the context's error.
	ForceUnlock(ctx context.Context) (bool, error)

	// IsLocked reports whether the lock is held or reserved (see AtLeast).
	//
	// IsLocked, IsHeld, HoldCount and TTL all query Redis. If the go-redis client is configured to
	// read from replicas, they query a replica.
	//
	// Errors: ErrUnavailable, ErrDenied, ErrInvalid, ErrClosed, the context's error.
	IsLocked(ctx context.Context) (bool, error)

	// IsHeld reports whether ctx derives from a hold of the lock, or has an explicit owner that holds it.
	//
	// Errors are those of IsLocked, and ErrNoOwner if ctx derives from no hold and has no explicit owner.
	IsHeld(ctx context.Context) (bool, error)

	// HoldCount returns the number of holds, including re-entries, if IsHeld would report true.
	// Otherwise it returns 0. Errors are those of IsHeld.
	HoldCount(ctx context.Context) (int, error)

	// TTL returns the time until the lock expires unless it is renewed. The result is 0 if the lock
	// is free, and negative if it has no expiry. Errors are those of IsLocked.
	TTL(ctx context.Context) (time.Duration, error)

	// Do acquires the lock as Lock does, calls fn with the hold's Context, and releases the lock.
	// It releases the lock even if fn panics.
	//
	// Errors:
	//   - ErrInvalid if fn is nil.
	//   - Those of Lock. In that case fn is not called.
	//   - The error from fn, joined with the error from Unlock. The result matches ErrLost if the
	//     hold was lost before fn returned.
	Do(ctx context.Context, fn func(ctx context.Context) error, opts ...Option) error
}

// do implements Do for any Locker. A Do method must call it directly, or the call site is wrong.
func do(ctx context.Context, l Locker, fn func(ctx context.Context) error, opts []Option) (err error) {
	if fn == nil {
		return errs.Invalid("run under lock %s: the function is nil", errs.Quote(l.Name()))
	}
	h, err := l.Lock(ctx, hold.CallSiteAt(2).AddTo(opts)...)
	if err != nil {
		return err
	}
	defer func() {
		if uerr := h.Unlock(ctx); uerr != nil {
			err = errors.Join(err, uerr)
		}
	}()
	return fn(h.Context())
}

// Option configures one acquisition. See [Wait], [Lease], [AtLeast] and [MayStay].
//
// Semaphores, latches and limiters use the same type.
type Option = hold.Option

// Wait limits the time that an acquisition waits to d. If d is zero or negative, the call doesn't
// wait. Without this option, TryLock doesn't wait and Lock waits until its context is done.
//
// A call can take longer than d:
//   - If Redis is unresponsive, a call that waits takes at least 500 ms, and may return up to
//     250 ms after d. A MultiLock may return up to one command timeout after d.
//   - A QuorumLock retries a split vote for up to the command timeout, however short d is.
func Wait(d time.Duration) Option { return hold.Wait(d) }

// Lease gives the hold a fixed lease: it is not renewed, and expires after d even if its holder is
// still working. Without this option, the hold has the client's lease (30 s by default, see
// holdfast.WithLease), which is renewed until Unlock.
//
// The lease is rounded up to a whole millisecond. If d is less than a millisecond, the call returns
// ErrInvalid.
func Lease(d time.Duration) Option { return hold.Lease(d) }

// AtLeast sets a minimum hold time: the lock stays reserved for at least d after it is granted, even
// if it is released earlier. The server's clock measures d. Use AtLeast for a scheduled job that must
// run only once, although the machines that start it have clock skew.
//
// While the lock is reserved nobody can acquire it, not even its previous owner. Unlock doesn't wait
// for the reservation to end, and leaves no goroutine running. If the process dies, the lock stays
// reserved for d or for its lease, whichever is longer. ForceUnlock ends a reservation.
//
// A d of zero means no minimum hold time. For any other d below a millisecond, the call returns
// ErrInvalid.
//
// Set d above the clock skew plus the command timeout (3 s by default). An attempt that gets no reply
// is retried for up to the command timeout, and a late retry could find the lock free again.
//
// If d is below the command timeout, a call that doesn't wait retries early, so that one lost reply
// does no harm. The retry comes after 50 ms if Redis has been replying quickly. On a slow link, it may
// delay a client's first call by 500 ms. Early retries need a client that was created by Open or has
// ContextTimeoutEnabled set. They are not available on a cluster or with WithReplicas.
//
// For a MultiLock or QuorumLock, d applies to each member and starts when the whole lock is acquired.
// A read-write lock stays reserved in the mode in which the client last held it.
func AtLeast(d time.Duration) Option { return hold.AtLeast(d) }

// MayStay is like the option [AtLeast], except that Unlock frees the lock immediately unless
// [Hold.AtLeast] has been called. If the process dies or is disconnected after acquiring the lock,
// the lock stays reserved for d.
//
// Use MayStay if another machine should take over a job that fails to start: acquire the lock with
// MayStay(d), and call Hold.AtLeast(d) once the job has started.
//
// The limits on d are those of AtLeast. If a call has both options, the last one applies.
func MayStay(d time.Duration) Option { return hold.MayStay(d) }
