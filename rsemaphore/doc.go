// Package rsemaphore provides two distributed semaphores. Most programs want an [Expirable] with a limit:
//
//	jobs := client.ExpirableSemaphore("jobs:" + tenant).WithLimit(3)
//	err := jobs.Do(ctx, export) // blocks until fewer than 3 run, in all processes together
//
// An Expirable (Redisson's RPermitExpirableSemaphore) gives each permit an ID and a lease, so the permits of a
// process that dies become free again. A [Semaphore] (RSemaphore) is a counter of permits that any caller may
// acquire and release.
//
// # The number of permits
//
// With [Expirable.WithLimit], the number of permits is an argument of each acquire. A new limit applies to the next
// acquire. An idle semaphore has no key in Redis, so you can have a semaphore per customer.
//
// TrySetPermits and WithDefault store the number in Redis instead, which Java clients require. Its key never expires by
// itself, and keeps its value when the number in the code changes.
//
// # Order of waiters
//
// The callers of one client form a queue, and one command requests permits for all callers that can be served. Redis
// grants whole requests in order, and skips those that do not fit. A caller therefore never overtakes an earlier caller
// that wants the same number of permits, not even with a TryAcquire that does not wait. But a caller that waits for
// five permits does not block callers that want a single permit, and those callers can starve it. There is a separate
// queue for the callers that use WithDefault, and for each limit of WithLimit.
//
// Waiting clients form a queue in Redis, with one ticket per client. A release notifies only the first clients whose
// requests fit. Other waiters leave the released permits to those clients for 50 ms plus two round trips. So the cost
// of a grant does not grow with the number of clients. A client that is served goes to the back of the queue. For 20
// round trips after that (10 to 200 ms), it passes the permits that it releases to its own waiters.
//
// The order between clients is not strict. Redisson takes whatever is free. So does a TryAcquire without Wait, unless
// other callers of its client are waiting. A client loses its place when its last waiter leaves. Clients with different
// limits wait in different queues, and the first clients of those queues race for free permits. If the ACL denies
// access to the queue, all clients race for each release.
//
// # Overload
//
// In a long queue the first caller has almost no time left, so its work would fail. A caller whose context is about to
// end is therefore passed over, and gets only permits that no other waiter wants. For a Semaphore, that happens in the
// last quarter of the time that the caller's context had left when the call began. An Expirable measures how long
// permits are held. It passes a caller over only when less than a round trip plus twice the average hold time remains,
// and never before that last quarter. Callers without a deadline keep their place, even if they use [Wait].
//
// Permits that are granted for a caller that has left go to another waiter. Under overload a permit is idle for one
// to two round trips between holders, and the queue drains as soon as there are enough permits again.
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
// The limit of [Expirable.WithLimit] is not affected, because it isn't stored. A stored number of permits is lost.
// Acquire then blocks, and the first Release of a plain semaphore recreates the key with only the permits that it
// returns. [Semaphore.WithDefault] and [Expirable.WithDefault] return semaphores that restore their own number.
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
