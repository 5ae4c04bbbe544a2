// Package rrwlock provides a distributed read-write lock. Get one from a client:
//
//	rw := client.RWLock("catalogue")
//	hold, err := rw.Read().Lock(ctx)
//
// # Readers and writers
//
// The lock can be held by any number of readers or by one writer. The writer may also take a read hold, and keeps it
// after releasing the write hold. A reader cannot upgrade: its attempt to write fails immediately with ErrUpgrade,
// because two upgrading readers would deadlock. Both modes are reentrant. As with every lock, a call re-enters through
// its context, whichever goroutine makes it; see [rlock.Locker].
//
// The readers of one client share a lease in Redis, which is the longest that any of them requested.
// If the client dies, its read holds expire with that lease, even while other clients keep reading.
//
// A client acquires the lock for all its waiting readers with one command. A reader that arrives while a command is in
// flight can join the client's other readers in memory, without waiting for a reply. The client updates the number of
// readers in Redis afterwards.
//
// # Fairness
//
// Read phases and write phases alternate. While a writer waits, new readers block, but a caller that already holds a
// read hold may re-enter. When a writer releases the lock, all readers that waited for it acquire it before the next
// writer. The next writer is held back until the last of those readers has acquired the lock, for at most one second. A
// waiter that dies delays others by at most 5 seconds if it is a writer, or one second if it is a reader.
//
// Clients with waiting writers form a queue in Redis, as for a plain lock, and a release notifies only the first
// client. A TryLock without Wait ignores that queue, unless writers of its own client are waiting. It then shares their
// place in the queue.
//
// A client with active readers learns that another client's writer is waiting from its next reply from Redis. Until
// then its new readers may still join in memory, for at most 20 round trips (between 10 and 200 ms).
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
