// Package rrwlock provides a distributed read-write lock. Get one from a client:
//
//	rw := client.RWLock("catalogue")
//	hold, err := rw.Read().Lock(ctx)
//
// # Readers and writers
//
// The lock can be held by any number of readers or by one writer. The writer may also take a read
// hold, and keeps it after releasing the write hold. A reader cannot upgrade: its attempt to write
// fails immediately with ErrUpgrade, because two upgrading readers would deadlock. Both modes are
// reentrant, through the context only.
//
// The readers of one client share a lease in Redis, which is the longest that any of them requested.
// If the client dies, its read holds expire with that lease, even while other clients keep reading.
//
// One command asks for all waiting readers of a client. Readers that arrive while a command is in
// flight join the client's other readers in memory, and Redis learns their number afterwards.
//
// # Fairness
//
// Read phases and write phases alternate. While a writer waits, new readers block, but a caller that
// already holds a read hold may re-enter. When a writer releases the lock, all readers that waited
// for it acquire it before the next writer. That writer is held back until the last of them has
// acquired the lock, for at most one second. A waiter that dies delays others by at most 5 seconds if
// it is a writer, or one second if it is a reader.
//
// Clients whose writers wait form a queue in Redis, as for a plain lock, and a release notifies only the first. A
// TryLock that does not wait ignores that queue.
//
// A busy client learns of another client's writer from its next reply. Until then, and for at most 20
// round trips or 10 ms, its readers may still join in memory.
//
// Redisson clients do not follow these rules. Their readers acquire the lock while a holdfast writer
// waits. They publish nothing on a downgrade, so holdfast waiters notice it only by polling. The
// watchdog of a Redisson 3.x reader renews the keys of all readers, so it also keeps the holds of a
// dead reader alive.
//
// # Limits
//
// An owner with both a write hold and a read hold counts as the writer until the write hold is released
// or expires. After that, others may read too.
package rrwlock
