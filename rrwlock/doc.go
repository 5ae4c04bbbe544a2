// Package rrwlock provides a distributed read-write lock. Get one from a client:
//
//	rw := client.RWLock("catalogue")
//	hold, err := rw.Read().Lock(ctx)
//
// The lock can be held by any number of readers or by one writer. Both modes are reentrant, like every [rlock.Locker].
// The writer may also take a read hold, and keeps it after the write hold has ended. A reader's attempt to write fails
// with ErrUpgrade, because two upgrading readers would deadlock.
//
// The readers of one client share a lease, which is the longest that any of them requested. If the client dies, its
// read holds expire with that lease, even while other clients keep reading.
//
// # Fairness
//
// Read phases and write phases alternate. While a writer waits, new readers block, but a reader may re-enter. A client
// that is already reading may admit new readers for up to 200 ms more. When a write phase ends, the readers that waited
// for it go before the next writer, which waits at most one second for them to acquire the lock. A waiter that dies
// delays others by at most 5 s if it is a writer, or 1 s if it is a reader.
//
// A writer that repeats a short Wait without a pause acts as one long wait, so new readers can stay blocked behind a long read
// hold. A pause between its attempts, such as 100 ms, admits the readers that get notifications.
//
// A write phase is one write hold, unless its client has a backlog. Then the phase lasts for up to a time slice (see
// [time slices]), in which the client passes the lock to its writers that have already waited longer than a slice.
// Those writers have the same Hold.Owner. Readers wait for that slice and its last hold, so their short waits fail more
// often. A downgrade ends the phase. Clients with writers take turns as for a plain lock.
//
// Redisson doesn't follow these rules. Its readers acquire the lock while a holdfast writer waits, and waiters notice
// its downgrade only by polling. The watchdog of a Redisson 3.x reader also keeps the holds of a dead reader alive.
//
// [time slices]: https://github.com/holdfast-go/holdfast/blob/main/docs/reliability.md#time-slices
package rrwlock
