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
// # Losing a hold
//
// [Hold.Context] is canceled before the lock's key can expire in Redis. If Redis loses the key
// earlier, the context is canceled at the next renewal. Use that context for all work under the
// lock, and stop when it is done.
//
// The context's Err method reads the clock, so it is accurate even if the process was suspended
// and timers fire late. Contexts derived from it are canceled a moment later.
package rlock
