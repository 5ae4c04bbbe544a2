// Package rlock implements exclusive locks on Redis. Get a lock from a holdfast.Client:
//
//	hold, err := client.Lock("order:42").Lock(ctx, rlock.Wait(5*time.Second))
//	if err != nil {
//		return err
//	}
//	defer hold.Unlock(ctx)
//	return ship(hold.Context(), order)
//
// The client has a method for each kind of lock, with the name of its type:
//
//   - [Lock] is the usual choice.
//   - [FairLock] serves waiters in order of arrival.
//   - [FencedLock] gives each hold a fencing token.
//   - [SpinLock] polls instead of using pub/sub.
//   - [MultiLock] acquires all of several locks, or none.
//
// [Quorum] combines locks on independent servers. [Wait], [Lease], [AtLeast], [AtMost] and [MayStay]
// are the options of an acquisition.
//
// # Locks and holds
//
// Every kind of lock implements [Locker]. Acquiring a lock returns a [Hold], which releases,
// extends or detaches that one acquisition.
//
// A lock is free, held or reserved. It is reserved if it has been released, but its minimum hold
// time has not yet passed (see [AtLeast]). A lock that is held or reserved is busy for other callers.
//
// The errors named in this documentation, such as ErrNotAcquired, are variables of package
// holdfast. Test for them with errors.Is.
//
// # Re-entry
//
// A call re-enters a lock if its context derives from the [Hold.Context] of the lock's latest
// hold. Every other call waits until the lock is free. Goroutines play no part: two goroutines
// that lock with the same context exclude each other.
//
// Under a renewed hold, a re-entry waits for Redis neither to begin nor to end, so it also works during an outage. Redis
// gets its count in the background, and the outer hold reports a loss. A re-entry does wait if it asks for something new:
// [Lease], [AtLeast], [MayStay], a resumed hold, or the first fencing token. It also waits while a Detach is in flight, and
// may wait in a quorum. The release of an outermost hold, of the last write hold, or of an extended hold of a read-write
// lock waits too.
//
// A call that uses the context of an enclosing hold waits for the nested hold to end. That is a
// deadlock if the call runs inside the nested hold. The client logs a warning after such a call has
// waited for one second, at most once per hour for each name.
//
// The warning and the call's error name the line that acquired the latest hold. A call with a
// context from before the first hold deadlocks too, and gets the same warning.
//
// To take another lock inside a hold, pass [Hold.Context] to that call as well. The inner hold's
// context is then canceled if either lock is lost.
//
// Code that relies on thread-based ownership can set an explicit owner with holdfast.WithOwner.
//
// A caller can nest 10,000 holds of one lock; the next call returns ErrInvalid. All holds of one explicit owner count
// as nested, including the holds of concurrent readers.
//
// # Losing a hold
//
// [Hold.Context] is canceled before the lock's key can expire in Redis. If Redis loses the key
// earlier, the context is canceled within a third of the client's lease. Use that context for all work under the
// lock, and stop when it is done.
//
// The context's Err method reads the clock, so it is accurate even if the process was suspended
// and timers fire late. Contexts derived from it are canceled a moment later.
//
// # Order of waiters
//
// A [FairLock] serves all callers in the order in which they reach Redis, except a caller whose deadline is near. A
// [MultiLock] or [QuorumLock] uses the queue of one member. The other locks follow these rules, which may change
// between releases and don't affect safety:
//
//   - Clients take turns, however many callers each client has. Each client serves its own callers in order. If the ACL
//     denies access to the queue, clients race for each release.
//   - A caller whose context is about to end is passed over while others wait, because its work would fail anyway. That
//     happens only in the last quarter of the caller's time, which should cover the work and three round trips. So
//     choose a deadline of at least 4 × (hold time + 3 round trips). To keep your place until the end, use [Wait] and a
//     context without a deadline.
//   - A call that doesn't wait, such as TryLock, can overtake the waiters of other clients.
//   - Spin locks and Redisson ignore the queue, so the waiters of a spin lock can starve. The queue can't tell a
//     watcher, such as holdfast watch, from a Redisson waiter, and briefly leaves the lock free for it. So a watcher
//     slows a saturated lock a little.
//
// # What one name can serve
//
// When callers queue for one name, each caller takes its hold time plus about this many round trips:
//
//	Lock, SpinLock        less than one between the callers of one client, up to two between clients
//	FencedLock            one or two
//	FairLock              two
//	write lock            two, or about three if several clients each have several callers
//	MultiLock             two or three
//	QuorumLock            two, or three while other processes wait
//
// For example, with holds of 8 ms and a round trip of 1 ms, a fair lock serves about 100 callers per second. These
// figures are estimates, not guarantees.
//
// A lock that is released in Redis after every hold takes two round trips. That is the case with [Lease], [AtLeast], an
// Extend beyond the client's lease, or an explicit owner. With holdfast.WithReplicas or holdfast.WithStringLocks, it is
// the case for every hold of a plain lock.
package rlock
