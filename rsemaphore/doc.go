// Package rsemaphore provides two distributed semaphores. A [Semaphore] (Redisson's RSemaphore) is a
// counter of permits that any caller may acquire and release. An [Expirable] (RPermitExpirableSemaphore)
// gives each permit an ID and a lease, so the permits of a process that dies become free again.
//
// # Fairness
//
// Redis grants a request if enough permits are free when it arrives. Within a client, waiters that
// want the same number of permits form a queue. A release wakes the first waiter of each queue, and
// each waiter that succeeds wakes the next. A large release therefore serves many waiters, and costs
// each queue only one unsuccessful request.
//
// There is no order between processes, or between callers that want different numbers of permits.
// A caller that waits for five permits does not block callers that want one, and they can starve it.
//
// # Permits of a process that died
//
// Redis does not record who holds the permits of a Semaphore. If a process is killed, its permits
// are lost until someone calls AddPermits. If that matters, use [Expirable].
//
// An observer (holdfast.WithObserver) sees each permit of an Expirable separately, with the kind
// "permit" and its ID. Events of a Semaphore have the kind "semaphore" and no ID.
//
// # When Redis loses its data
//
// The number of permits is lost too. Acquire then blocks, and the first Release of a plain
// semaphore recreates the key with only the permits that it returns. [Semaphore.WithDefault] and
// [Expirable.WithDefault] return semaphores that restore their own number.
//
// # Retries
//
// A request takes effect at most once, however often it is retried and however late a duplicate
// arrives. Each client numbers its requests, and Redis stores the last number with its reply in one
// small private key per client and name. The key is removed a few seconds after the last request, or
// after ten minutes if that request got no reply. Package internal/numbered describes the protocol.
//
// If a client gets no reply from Redis for more than ten minutes, the outcome of its last request can
// no longer be determined. The client then logs that permits may have leaked.
//
// # Many permits at once
//
// One call can acquire up to 10,000 permits of an Expirable. They are requested in commands of 100,
// so that no command blocks Redis for more than a few milliseconds. The call gets all permits or none,
// but while it runs, other callers may see some of them as acquired. If other callers take the rest
// first, the call releases what it has and resumes waiting.
package rsemaphore
