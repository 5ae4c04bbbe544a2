// Package drain implements Client.Shutdown, which has four steps. Each begins when the one before it has ended.
//
//  1. Refuse. [State.Stopped] is closed. From then on, an acquisition works only for work that has begun (admit.go).
//  2. Wait, and cancel nothing: first for the functions that have a grace, and then for the holds that no function covers.
//  3. Cancel. [State.Canceled] is closed. The functions are canceled (function.go), and so are the contexts of the holds that no
//     function covers at that moment. Then it waits for all functions, holds and plain permits, while the leases are renewed.
//  4. Close. [State.Closed] is closed, so nothing is granted any more. It waits for the requests in flight (close.go).
//
// No step releases a hold, because only its holder knows when the work under it has ended. What is still held is left to expire.
//
// Close closes the three channels at once, and abandons the holds.
//
// # Terms
//
//   - A hold is that of a lock, or a permit of an expirable semaphore. The permits of a plain semaphore have no holder, so they are
//     only counted (permits.go).
//   - A function is one of the user's that holdfast runs under a hold. Those of Ensure, Idempotent and Idempotency have a grace.
//   - A function covers its own hold, and the holds that were acquired with its context. Canceling it usually ends the work
//     under them. If such a hold outlasts the cancellation, step 3 only awaits it, because step 2 has given it no time.
//   - A request is a command, or a call that may send one, which closing the client would cut off.
//
// # Mutex rules
//
// The mutexes of this package are taken last: a registry may hold its own when it reports a hold. No method of a hold or a
// registry is called under them.
package drain
