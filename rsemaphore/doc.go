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
// With [Expirable.WithLimit] the number is an argument. A new one applies to the next acquire, and an idle name has no
// key in Redis, so there can be a name per customer.
//
// TrySetPermits and WithDefault store the number instead, as Java clients need it. That key never expires by itself,
// and keeps its value when the number in the code changes.
//
// # Order of waiters
//
// The callers of one client form a queue, and one command asks for all of them that can be served. Redis grants
// whole requests in order, and skips those that do not fit. A caller therefore never overtakes an earlier one that
// wants the same number of permits, not even with a TryAcquire that does not wait. But a caller that waits for five
// permits does not block callers that want one, and they can starve it. Callers that use WithDefault have a
// separate queue, and so have those of each limit.
//
// Waiting clients form a queue in Redis, with one ticket for each. A release notifies only the first clients whose
// requests fit, and other waiters leave them those permits for 50 ms plus two round trips. So the cost of a grant
// does not grow with the number of clients. A client that is served goes to the back. For 20 round trips after that
// (10 to 200 ms), it passes the permits that it releases to its own waiters.
//
// The order between clients is not strict. Redisson takes whatever is free, and so does a TryAcquire that does not wait,
// unless callers of its client do. A client loses its place when its last waiter leaves. Clients with different limits wait in different queues, whose
// first clients race. If the ACL denies the queue, all clients race for each release.
//
// # Overload
//
// In a long queue the first caller has almost no time left, so its work would fail. A caller whose context is about
// to end is therefore passed over, and gets only permits that no other waiter wants. For a Semaphore that is the
// last quarter of the time that it came with. An Expirable measures how long permits are held, and uses a round trip
// plus twice that time if it is shorter. Callers without a deadline, and those limited only by [Wait], keep
// their place.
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
// A limit is not affected, but a stored number of permits is lost too.
// Acquire then blocks, and the first Release of a plain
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
