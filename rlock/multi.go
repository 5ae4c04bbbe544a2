package rlock

import (
	"context"

	"github.com/holdfast-go/holdfast/internal/engine/hold"
	"github.com/holdfast-go/holdfast/internal/engine/multi"
)

// MultiLock acquires several locks together: either all of them or none, like Redisson's RedissonMultiLock. The members
// can be of any kind, including your own [Locker], and can belong to different clients and servers. A lock that is
// passed twice is acquired once. The limit is 10,000 members. Your own Locker must accept [Wait] while other members
// are held.
//
// A call with the hold's context can re-enter any member. That context is canceled as soon as any member is lost or
// released. A fixed lease starts when the last member is acquired. The fencing token is 0, so get the token of each
// FencedLock member from holdfast.HoldOf. [Hold.Unlock] releases the members that are still held, without calling their
// Locker.Unlock methods.
//
// The members are sorted by name. A call acquires the first member on its own, and then tries up to 64 others at once,
// so Do usually takes three round trips. Custom Lockers, and members that share a key, take one round trip each. A call
// that doesn't wait takes one round trip per member if there are at most 16 members; see [MultiLock.TryLock].
//
// Each attempt to acquire all members is a round. If a member stays busy, the round fails: the call releases the other
// members, and holds nothing while it waits for the busy member. After two failed rounds, the call may also wait for a
// busy member while it holds the earlier members. It does so for at most a second per round, and for at most a third of
// a fixed Lease. So multi locks can't deadlock, neither with each other nor with code that nests the same locks.
//
// Other callers can still overtake a call repeatedly, in these cases:
//
//   - The members after the first are so busy that waiting for all of them takes over a second. That happens, for
//     example, with four members that each have a wait of 400 ms. The wait for a single plain or fenced lock can also
//     reach a second if many clients saturate it, because each keeps it for a time slice. A slice grows with the round
//     trip, so on a slower link fewer clients are enough.
//   - The client gets no notifications, and several members are saturated.
//   - Other code nests the same locks in another order. Suppose that a call holds some members while it waits for
//     another member, and that one holder keeps that member throughout the wait. For up to 30 s afterwards, the
//     client's calls wait only a few round trips for that member while they hold other members.
//
// If such a call must be served, nest the locks instead, in the same order everywhere.
type MultiLock struct {
	several
	multi multi.Lock
}

var _ Locker = (*MultiLock)(nil)

// MultiLock creates a MultiLock. resume is the client's Resume method.
func (Factory) MultiLock(resume func(ctx context.Context, handle string, opts ...Option) (*Hold, error), locks ...Locker) *MultiLock {
	l := new(MultiLock)
	l.multi = multi.Make(&l.lock, asMembers(locks), adaptResume(resume))
	return l
}

// Lock blocks until it acquires all members or ctx is done. It keeps retrying while Redis is
// unresponsive. With the option Wait, it behaves like TryLock. If ctx derives from a hold of the
// members, Lock re-enters each of them.
//
// After an error the caller holds nothing. Lock returns when ctx is done, as [Locker.Lock] does, and
// releases in the background any member that Redis may have granted.
//
// Errors:
//   - The context's error, together with the last error from Redis, if any.
//   - ErrLost if, in three attempts, a fixed lease expired before the last member was acquired. Use
//     a longer lease.
//   - ErrInvalid if there are no members or more than 10,000, a member is nil, a name or option is
//     invalid, or a key holds another kind of value.
//   - ErrNotReplicated, ErrDenied, ErrReentry, ErrUpgrade, ErrDeadlock or ErrClosed from a member.
//   - Any error from your own implementation of Locker.
func (l *MultiLock) Lock(ctx context.Context, opts ...Option) (*Hold, error) {
	return asHold(l.lock.Call(ctx, "multi", opts, true, l.multi.Acquire))
}

// TryLock makes one attempt to acquire all members. With the option Wait(d), it waits for up to d. As long as Redis
// replies, it completes the first attempt however short d is. If Redis is unresponsive, a call can take two command
// timeouts longer than d (see holdfast.WithCommandTimeout).
//
// A call that doesn't wait tries the members one at a time, and stops at the first that is busy. So a deadline must
// allow for one round trip per member. A Lease must allow for the same time plus one more round trip.
//
// With more than 16 members, the call tries several members at once, and tries a busy member twice. It may then briefly
// hold members that come after the busy one, so two racing calls can both fail. A multi lock of any size behaves in the
// same way if it is a member of a quorum, or if it is a member of another multi lock and the call on that outer lock
// waits.
//
// All members of a nested multi lock count toward the limit of 16. Any other Locker counts as one member. Each multi
// lock sorts only its own members, so two racing calls with nested multi locks can both fail, however few members they
// have.
//
// Errors are those of Lock, and:
//   - ErrNotAcquired if a member is busy. The error wraps a *NotAcquiredError, which has the member's name in the field
//     Member, and the member's remaining lease.
//   - ErrUnavailable if Redis doesn't reply.
func (l *MultiLock) TryLock(ctx context.Context, opts ...Option) (*Hold, error) {
	return asHold(l.lock.Call(ctx, "multi", opts, false, l.multi.Acquire))
}

// Do acquires all members as Lock does, calls fn with the hold's Context, and releases them, even if fn
// panics. Its errors are those of [Locker.Do].
func (l *MultiLock) Do(ctx context.Context, fn func(ctx context.Context) error, opts ...Option) error {
	return do(ctx, l, fn, func(site hold.CallSite) (*Hold, error) { return l.Lock(ctx, site.AddTo(opts)...) })
}
