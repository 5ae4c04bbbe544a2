// Package watchdog renews the leases of one client, and reports in time when
// it can't. It knows keys and time; its user tells it how to renew a lease. Every
// holdfast.Client has a watchdog: you need this package only to build a primitive of your own.
//
// # Renewals
//
// A lease is renewed a third of its length after the last renewal was sent. All leases stand in
// one list, beside the times at which they are due. One goroutine goes over it whenever some are,
// which takes less than a millisecond for a hundred thousand. It makes batches for each server,
// and sends each on a goroutine of its own. A batch that isn't full
// also takes leases that are due soon, so leases that began at different moments are
// renewed together after a while.
//
// # A server that hangs
//
// A server has a few places for batches in flight. A batch that gets no answer in time, as on
// a dead connection, loses its place, and its leases are tried again. Each server of
// a cluster has places of its own, so one that hangs doesn't delay the others.
//
// The end of a lease doesn't depend on any of that. When it is near, the watchdog sets a
// timer for this lease alone. At least once a second it also checks whether the wall
// clock has run ahead, as after a suspension of the machine. Then it sets the
// timers anew. Only such a timer ends a lease that runs out.
//
// # Who owns which fact
//
// The watchdog watches a lease from Keep to Stop, or until the lease ends. Keep and Stop
// take effect before they return, under one mutex. So a Stop can't be undone by an earlier
// Keep, because a lease that has ended isn't kept; and the answer to a renewal that was in
// flight at Stop is dropped. The deadline belongs to the lease. Only a renewal that was
// answered moves it, and the new lease counts from the moment when the renewal was sent.
//
// # Results of a renewal
//
//   - Renewed: the owner's field was there. The deadline moves.
//   - Gone: the field is gone. The lease ends now.
//   - Unknown: no answer, or a refusal. The watchdog tries again until the deadline, if
//     need be on another connection. Then the lease ends.
//
// # What is not promised
//
//   - That a holder stops at the deadline. Its context ends, but code that doesn't
//     look at the context goes on.
//   - That the loss of a lease in Redis (deleted, evicted, lost in a failover) is noticed
//     before the next renewal.
//   - That holders are told anything after the context of [Tasks] has ended: end their leases first.
//   - That the deadline holds if the server's clock jumps forward.
package watchdog
