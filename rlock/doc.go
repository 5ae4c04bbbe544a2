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
// A client's turn lasts for a time slice, in which the client passes the lock among its own callers. The slice is shorter while
// Redisson contends for the lock. [Guarantees] has its length, what it costs other callers, and how many callers one name can
// serve.
//
// [Guarantees]: https://github.com/holdfast-go/holdfast/blob/main/docs/reliability.md#time-slices
package rlock
