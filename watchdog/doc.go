// Package watchdog renews the leases of one client, and reports a loss in time when it can't. It tracks keys and
// deadlines, and its user supplies the function that renews them. Every holdfast.Client has a watchdog, so you need
// this package only to build your own primitive.
//
// # Renewals
//
// A lease is renewed a third of its duration after the last renewal was sent. A timer scans all leases whenever one is
// due, and sends them in batches for each server. A batch that isn't full also takes leases that are due soon, so
// leases that began at different times are eventually renewed together.
//
// # Unresponsive servers
//
// Each server has a few slots for batches in flight. A batch that gets no reply in time, as on a dead connection, gives
// up its slot, and its leases are retried.
//
// Expiry doesn't depend on that: a lease near its deadline has its own timer. At least once per second the watchdog
// checks whether the wall clock has jumped ahead, as it does after the machine was suspended. If so, it resets the
// timers.
//
// # Ownership of state
//
// The watchdog tracks a lease from Keep until Stop, or until the lease ends. Keep and Stop take effect under one mutex
// before they return. Keep ignores a lease that has ended, so a delayed Keep can't restart the renewal of a closed
// lease. The reply to a renewal that was in flight at Stop is discarded.
//
// The deadline belongs to the lease. A renewal moves it only after Redis confirms, and the new lease counts from the
// moment the renewal was sent. Without a reply, the watchdog retries until the deadline.
//
// # What is not guaranteed
//
//   - A holder can ignore its canceled context, and keep working.
//   - A key that is deleted, evicted or lost in a failover is not noticed until the next renewal.
//   - Holders are not notified after the context of [Tasks] is canceled. End their leases first.
//   - The deadline is too late if the server's clock jumps forward.
package watchdog
