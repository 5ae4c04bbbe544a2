package rlock

import (
	"cmp"
	"context"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/slip"
	"github.com/holdfast-go/holdfast/internal/engine/composite"
	"github.com/holdfast-go/holdfast/internal/engine/hold"
	"github.com/holdfast-go/holdfast/internal/engine/lease"
)

// Hold is one acquisition of a lock. Re-entering the lock returns another Hold, and each must be released separately.
//
// A Hold that is dropped without Unlock stays held and renewed until the client is closed. After a garbage collection,
// the client logs where such a hold was acquired. Nothing is logged if the hold has a fixed lease or an explicit owner,
// or if it belongs to a MultiLock or QuorumLock that is still referenced.
//
// The zero Hold is always held and has no name. A mock of [Locker] may return it; see also [NewFakeHold].
type Hold struct{ impl hold.Impl }

// FromContext returns the innermost hold from whose Context ctx derives, and reports whether there is one. A function
// that is called by Do or holdfast.Guard can use FromContext to read the hold's fencing token or to call Extend.
//
// For a MultiLock it returns the hold of the member that was acquired last; holdfast.HoldOf finds the
// hold of any member. For a QuorumLock it returns the hold of the whole quorum.
func FromContext(ctx context.Context) (*Hold, bool) {
	h, ok := ctx.Value(lease.HolderKey{}).(hold.Impl)
	if !ok {
		return nil, false
	}
	return &Hold{h}, true
}

// Name returns the name of the lock. For a MultiLock it returns the members' names, joined by commas.
func (h *Hold) Name() string { return h.state().Name() }

// Context returns the context for work under the lock. It derives from the context that was passed
// to Lock, and is also canceled when the hold ends. Locking with it re-enters the lock.
//
// When the hold ends, context.Cause returns:
//   - ErrLost if the hold was lost. An expiring hold is canceled before anyone else can acquire the lock.
//   - ErrHeldTooLong, which matches ErrLost, at the limit that [AtMost] has set.
//   - ErrReleased after Unlock or Detach.
//   - ErrClosed after Client.Close.
//
// Client.Shutdown cancels the context with ErrClosed while the hold goes on. Stop the work then, and call Unlock or Detach. The
// lease is renewed for as long as Shutdown waits.
//
// For a MultiLock, the context is canceled as soon as any member is lost or released.
//
// Canceling the context that was passed to Lock cancels this context too, but does not release
// the lock. The lock stays held and renewed until Unlock.
func (h *Hold) Context() context.Context { return h.state().Context() }

// Owner returns the holder ID, which has the form <client id>:<owner id>:<number>. It is the field
// name in the lock's hash in Redis; for a write lock, that field has the suffix ":write". For a
// MultiLock or QuorumLock, Owner returns the holder ID of the first member.
//
// The holder ID doesn't identify one hold. A hold shares it with its re-entries. The readers of one client also share a
// holder ID while they hold the same lock together. Consecutive holds of a client can have the same holder ID too, if
// they have no explicit owner.
func (h *Hold) Owner() string { return h.state().Owner() }

// Token returns the fencing token. It is 0 if the lock isn't fenced, and for a MultiLock or QuorumLock.
func (h *Hold) Token() int64 { return h.state().Token() }

// ExpiresAt returns the time at which the hold expires unless it is renewed. The key in Redis
// expires slightly later. The result is never beyond the limit of [AtMost].
// After the hold has ended, ExpiresAt returns the zero time, so the remaining time is max(0, time.Until(h.ExpiresAt())).
//
// A MultiLock's hold expires as soon as any of its members does. A QuorumLock's hold expires when fewer than a majority
// of its members remain.
func (h *Hold) ExpiresAt() time.Time { return h.state().ExpiresAt() }

// Unlock releases this hold and no other, and waits for Redis to confirm it. It sends the release
// even if ctx is already done. In that case it waits for 100 ms or four round trips, whichever is
// longer, unless only Client.Shutdown has canceled ctx. Most re-entries end without waiting; see the package documentation.
//
// An unconfirmed release is retried only until the client is closed. The lock then expires with
// its lease, so call Client.Shutdown before the process exits.
//
// A nil result doesn't prove that the lock was held throughout: if the first attempt gets no reply, a [loss can go unreported].
//
// Errors:
//   - ErrNotHeld if the hold has already ended. If it was lost, the error also matches ErrLost.
//   - ErrUncertain if Redis doesn't reply within the command timeout (3 s by default, see
//     holdfast.WithCommandTimeout), or if ctx is done first. The release continues in the background.
//   - ErrDenied, ErrClosed.
//
// For a MultiLock, Unlock releases all members and joins their errors, with those that match ErrLost first. For a
// QuorumLock it does the same, but returns nil if a majority was released.
//
// [loss can go unreported]: https://github.com/holdfast-go/holdfast/blob/main/docs/reliability.md#when-a-loss-goes-unreported
func (h *Hold) Unlock(ctx context.Context) error { return h.state().Unlock(ctx) }

// Extend makes the lease last at least d from now, and waits for Redis to confirm it. It never
// shortens a lease. The next holder doesn't inherit the extension.
//
// With TLS, the client may take 5 s to retry a command that gets no reply, and Extend can fail before that retry. So
// call Extend while well over 5 s of the lease remain, or use a lease that the client renews.
//
// If you extend a re-entry of an exclusive lock, the extension stays in Redis after the re-entry is released, because
// Redis treats the re-entry and its enclosing holds as one holder. But an enclosing hold with a fixed lease still ends
// when its own lease does, which also cancels the re-entry's context. To prevent that, acquire the enclosing hold
// without [Lease], so that it is renewed. Or extend the enclosing hold. Pass that Hold down yourself, because
// holdfast.HoldOf returns the innermost re-entry.
//
// Errors:
//   - ErrInvalid if d isn't positive.
//   - ErrNotHeld if the hold has ended. If it was lost, the error also matches ErrLost.
//   - ErrUncertain if Redis doesn't reply within the command timeout, or if ctx is done first. The
//     previous lease still applies.
//   - The context's error if ctx was done before the call. Nothing is sent.
//   - ErrNotReplicated, together with ErrUncertain. The previous lease still applies.
//   - ErrUnavailable, ErrDenied, ErrClosed.
func (h *Hold) Extend(ctx context.Context, d time.Duration) error {
	h.checkUnit("the time of Extend", d)
	return composite.Extend(ctx, h.state(), d)
}

// AtLeast sets a minimum hold time: the lock stays reserved for at least d from now, even if the hold
// is released earlier. Use it instead of the option [AtLeast] if you learn only after acquiring
// the lock whether there is work to do.
//
// AtLeast never shortens a minimum hold time. It updates Redis in the background and doesn't block.
//
// Errors:
//   - ErrInvalid if d is less than a millisecond, or lacks its unit.
//   - ErrNotHeld if the hold has ended. If it was lost, the error also matches ErrLost.
func (h *Hold) AtLeast(d time.Duration) error {
	if err := lease.CheckKept(d, "minimum hold time"); err != nil {
		return err
	}
	h.checkUnit("AtLeast", d)
	return h.state().ReserveFor(lease.Round(d))
}

// checkUnit is notify.Setup.CheckUnit for the first client of the hold.
func (h *Hold) checkUnit(what string, d time.Duration) {
	if !slip.LacksUnit(d) {
		return
	}
	if client := cmp.Or(h.holders()...); client != nil {
		client.Notify.Setup.CheckUnit(what, d)
	}
}

// Detach ends the hold without releasing the lock, and returns a handle. Client.Resume turns the handle back into a
// hold, in this process or another. A handle can be resumed only once. The lock stays held and the handle stays valid
// for one lease of this client (30 s by default, see holdfast.WithLease), or until the hold's own lease or [AtLeast]
// time ends, if that is later.
//
// Errors:
//   - ErrInvalid if the client has other holds of the lock, such as re-entries, or if the hold has the option [AtMost].
//     Detach also returns ErrInvalid for a lock whose members belong to several clients, such as a QuorumLock.
//   - ErrNotHeld if the hold has ended.
//   - ErrDenied, ErrUnavailable. Detach leaves the hold as it was.
//   - ErrClosed. Don't rely on the hold: a closed client doesn't renew the lock, so the lock expires with its lease.
//   - ErrUncertain if Redis doesn't reply within the command timeout. If too few replicas acknowledge the handle in
//     that time, the error matches both ErrUncertain and ErrNotReplicated. In either case the hold has ended, and the
//     lock is released in the background.
//
// A MultiLock detaches each member separately. If that fails for any member, the hold ends and
// all members are released.
func (h *Hold) Detach() (handle string, err error) { return h.state().Detach() }

// asHold wraps a result of the engine in a Hold.
func asHold(i hold.Impl, err error) (*Hold, error) {
	if err != nil {
		return nil, err
	}
	return &Hold{i}, nil
}

// asImpl is the inverse of asHold. A custom Locker may return neither a hold nor an error.
func asImpl(h *Hold, err error) (hold.Impl, error) {
	if h == nil {
		return nil, err
	}
	return h.state(), err
}
