package rlock

import (
	"context"

	"github.com/holdfast-go/holdfast/internal/engine/hold"
	"github.com/holdfast-go/holdfast/internal/engine/quorum"
)

// QuorumLock is a lock on several independent servers. A caller holds it by holding a majority of its members, so it
// works while a minority of the servers is down. It implements the Redlock algorithm, like Redisson's RedissonRedLock.
// Create it with [Quorum] from three or five locks with the same name. Each lock must come from a client that is
// connected to a different server.
//
// Use a quorum if a failover must not lose a lock, and work must also go on while a server is down. A primary with a
// replica does that too, except in a few cases that docs/reliability.md lists, and after a pause for its failover. Usually a plain
// [Lock] is enough.
//
// The safety of Redlock is disputed. Martin Kleppmann ([How to do distributed locking]) objects that it assumes bounded
// network delays and process pauses, and clocks that don't jump, and that it has no fencing token. Salvatore Sanfilippo
// ([Is Redlock safe?]) replies that such pauses break every lock with a lease. A quorum protects against the loss of
// servers, not against a paused holder that writes late: for that, use a [FencedLock] on one server. The fencing token
// of a quorum is 0, and Hold.Detach returns ErrInvalid.
//
// A quorum requires that:
//
//   - The servers share no replication, machine or disk. Quorum can't detect two addresses for one server.
//   - A server that has lost data, as in a restart with appendfsync everysec, stays offline for the longest lease in
//     use.
//   - No server's clock jumps.
//
// Each member must reply within a timeout, which is a tenth of the lease, but at least 50 ms and at most 500 ms.
// Waiting callers are served in order, unless a member is a read lock, a MultiLock, a QuorumLock or your own Locker.
// The hold is lost as soon as fewer than a majority of the members are held. A hold never regains a member that it has
// lost, so a rolling restart of the servers ends the hold. [Hold.Unlock] doesn't call the members' Locker.Unlock
// methods.
//
// Calls that don't wait don't join the queue, and can split the vote: each call acquires some members, but none gets a
// majority. They retry a split vote for up to the command timeout, or for half of their [AtLeast] time if that is
// shorter. If there are many such calls while a server is down and round trips take over 100 ms, every call can get
// ErrNotAcquired although nobody has run the work. The option [Wait] avoids that. For a job with [AtLeast], keep the
// Wait time well below the AtLeast time. Otherwise a waiter acquires the lock when the reservation ends, and runs the
// job again.
//
// While a server is down, its client logs a warning for each member that is lost, so give each client a logger that
// identifies its server. Shutdown takes seconds for a client whose server is down, so shut the clients down
// concurrently, with a deadline. The Shutdown of any client that has a member of the hold cancels the hold's context.
//
// [How to do distributed locking]: https://martin.kleppmann.com/2016/02/08/how-to-do-distributed-locking.html
// [Is Redlock safe?]: http://antirez.com/news/101
type QuorumLock struct {
	several
	quorum quorum.Lock
}

var _ Locker = (*QuorumLock)(nil)

// Quorum returns a lock that a caller holds by holding a majority of the given locks. Quorum sends nothing to Redis.
//
// Each lock must have its own client and its own server. The methods of the QuorumLock return ErrInvalid
// if two locks share a client or are known to share a server, if locks is empty or has more than 10,000
// elements, or if a lock is nil or has an invalid name.
func Quorum(locks ...Locker) *QuorumLock {
	l := new(QuorumLock)
	l.quorum = quorum.Make(&l.lock, asMembers(locks))
	return l
}

// Lock retries until it acquires a majority or ctx is done. With the option Wait, it behaves like
// TryLock. A caller that already holds the lock re-enters it.
//
// After an error the caller holds nothing. Members that may have been granted are released, in the
// background if a server is unresponsive.
//
// Errors:
//   - The context's error.
//   - ErrLost if, in three attempts, the lease expired before a majority was acquired. Use a longer lease.
//   - ErrInvalid, ErrDenied, ErrReentry, ErrClosed, or an error from your own implementation of
//     Locker, if so many members return such errors that no majority is possible.
func (l *QuorumLock) Lock(ctx context.Context, opts ...Option) (*Hold, error) {
	return asHold(l.lock.Call(ctx, "quorum", opts, true, l.quorum.Acquire))
}

// TryLock makes one attempt to acquire a majority, and retries only after a split vote. With the option
// Wait(d), it keeps retrying for up to d.
//
// Errors are those of Lock, and:
//   - ErrNotAcquired if so many members are busy that no majority is possible, or if the lock is
//     reserved (see AtLeast). The error is a *NotAcquiredError, whose Remaining says when enough members
//     may be free.
//   - ErrUnavailable if the members that didn't reply could have completed a majority. The error wraps the errors of
//     those members. Its text says "no majority" if a majority replied, but some of the replies were grants and the
//     others said that the member is busy.
func (l *QuorumLock) TryLock(ctx context.Context, opts ...Option) (*Hold, error) {
	return asHold(l.lock.Call(ctx, "quorum", opts, false, l.quorum.Acquire))
}

// Do acquires the lock as Lock does, calls fn with the hold's Context, and releases the lock, even if
// fn panics. Its errors are those of [Locker.Do].
func (l *QuorumLock) Do(ctx context.Context, fn func(ctx context.Context) error, opts ...Option) error {
	return do(ctx, l, fn, func(site hold.CallSite) (*Hold, error) { return l.Lock(ctx, site.AddTo(opts)...) })
}
