// Package rsemaphore contains two semaphores. Semaphore (Redisson's RSemaphore) is a
// number of permits that anybody may take and release. Expirable
// (RPermitExpirableSemaphore) has permits with an id and a lease: when a process
// dies, its permits become free again.
//
// # Who gets permits
//
// Redis serves a caller if there are enough permits at the moment when it is asked. A
// release wakes, in every process, the first of all that want the same number.
// Each waiter that gets its permits wakes the next one behind it. So a large release serves
// many waiters, and each process sends one request more than it has waiters served.
//
// There is no order between processes, nor between callers that want different numbers. A
// caller that waits for five permits doesn't keep out those that want one, and may wait for
// long beside them.
//
// # Permits of a process that died
//
// Nobody knows who has a plain permit. When a process is killed, its plain permits are gone
// until somebody calls AddPermits. If that matters, use [Expirable].
//
// An observer (holdfast.WithObserver) sees the permits of an Expirable one by one, with the
// kind "permit" and their ids. Plain ones have the kind "semaphore" and no id.
//
// # When Redis loses its data
//
// The number of permits is lost too. Acquire then blocks, and the first Release of a plain
// semaphore recreates the key with only the permits that it returns. [Semaphore.WithDefault] and
// [Expirable.WithDefault] return semaphores that restore their own number.
//
// # What counts once
//
// A request counts once, however often it is sent and however late a copy arrives. The
// requests of a client have numbers, and Redis keeps the last number with its answer: one
// small private key for each client and name, which is removed some seconds after the last
// request, or ten minutes if that had no answer. Package internal/numbered says how. If a client gets no answer from Redis for
// more than ten minutes, nobody can say whether its last request has counted. Then the
// log says that permits may be missing.
//
// # Many permits at once
//
// A call may ask an Expirable for 10,000 permits. They travel in commands of 100, so that
// none keeps Redis busy for more than some milliseconds. The call gets all permits or
// none. But while it is in flight, others may see some of its permits as taken. If
// others are faster, the call releases what it has and waits again.
package rsemaphore
