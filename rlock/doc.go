// Package rlock implements exclusive locks on Redis. Get a lock from a holdfast.Client:
//
//	err := client.Lock("order:42").Do(ctx, ship, rlock.Wait(5*time.Second))
//
// [Lock] is the usual choice. [FairLock], [FencedLock], [SpinLock], [MultiLock] and [QuorumLock] implement the same
// [Locker]. Acquiring a lock returns a [Hold], which releases, extends or detaches that one acquisition. The errors
// named here, such as ErrNotAcquired, are variables of package holdfast.
//
// # Losing a hold
//
// [Hold.Context] is canceled before the lock's key can expire in Redis. If Redis loses the key earlier, the context is
// canceled within a third of the client's lease. Use that context for all work under the lock, also to take another
// lock. Its Err method reads the clock, so it is accurate even after the process was suspended. Its Done channel and
// the contexts that derive from it may follow a moment later, so call Err of the hold's own context before a write.
//
// # Re-entry
//
// A call re-enters a lock if its context derives from the [Hold.Context] of the lock's latest hold. Every other call
// waits, whichever goroutine makes it. With an older context inside the hold, that is a deadlock: within 10 s the
// client logs the line of the latest hold, and the call's error explains it. Code that relies on threads can use
// holdfast.WithOwner. A caller or an owner can nest 10,000 holds of one lock.
//
// Under a renewed hold, a re-entry waits for Redis neither to begin nor to end, so it works during an outage. Only the
// outer hold can report a loss, within the limit that [Hold.Unlock] describes. A re-entry does wait if it asks for
// something new: [Lease], [AtLeast], [MayStay], a resumed hold, or the first fencing token. It also waits while a
// Detach is in flight, and may wait in a quorum. So does the release of an outermost hold, of the last write hold, or
// of an extended hold of a read-write lock.
//
// # Order of waiters
//
// A [FairLock] serves all callers in order. A [MultiLock] or [QuorumLock] uses the queue of one member. The other locks
// follow these rules, which may change between releases:
//
//   - Clients take turns, however many callers each has. Each client serves its own callers in order.
//   - In the last quarter of its context's time, a caller may be passed over for callers of any client, also by a FairLock.
//     So choose a deadline of at least 4 × (hold time + 3 round trips), or use [Wait] and a context without a deadline.
//   - A call that doesn't wait can overtake the waiters of other clients.
//   - Spin locks and Redisson ignore the queue, so the waiters of a spin lock can starve.
//   - The queue takes a watcher, such as holdfast watch, for a Redisson waiter, and briefly leaves the lock free for
//     it. So a watcher slows a saturated lock a little.
//
// # Time slices
//
// A client's turn lasts for a time slice of 20 round trips, between 10 and 200 ms. In that time the client passes the lock
// among its callers without releasing it in Redis. A plain lock with [Lease] or an explicit owner passes up to three times
// in a slice, to callers that weren't passed over. Otherwise, and always for a write lock, it passes only in a backlog: to a caller
// without an owner that has waited longer than a slice. The waiting clients share 300 ms for all this: a client that joined the
// queue in tenth place passes such a lock for at most 30 ms.
//
// The price is that other callers wait for up to four holds, or for a slice and its last hold, for each client ahead of them. So
// on a saturated name, short waits fail more often, and a [MultiLock] waits longer.
//
// # What one name can serve
//
// When callers queue for one name, each takes its hold time plus about this many round trips:
//
//	                           within a time slice   otherwise
//	Lock, SpinLock             less than one         up to two
//	Lock with Lease or owner   one, if it passes     two
//	write lock                 one, in a backlog     two or three, and the read phase
//	FencedLock                 one                   two
//	FairLock                                         two
//	MultiLock                  as its members        two or three
//	QuorumLock                                       two or three
//
// The right column also applies:
//
//   - with [AtLeast]
//   - with an explicit owner, unless the lock is a plain Lock
//   - with holdfast.WithReplicas, except to a FencedLock
//   - to a Lock with holdfast.WithStringLocks
//   - to a SpinLock or FencedLock with Lease
//   - to a hold whose lease is shorter than an earlier lease or Extend of the slice
//   - usually, to the last waiting writer of a client
package rlock
