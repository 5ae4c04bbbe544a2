// Package rsemaphore provides two distributed semaphores. Most programs want an [Expirable] with a limit:
//
//	jobs := client.ExpirableSemaphore("jobs:" + tenant).WithLimit(3)
//	err := jobs.Do(ctx, export) // blocks until fewer than 3 run, in all processes together
//
// An Expirable (Redisson's RPermitExpirableSemaphore) gives each permit an ID and a lease, so the permits of a process
// that dies become free again. A [Semaphore] (RSemaphore) is a counter that any caller may acquire and release. If a
// process is killed, its permits are lost until someone calls AddPermits.
//
// # The number of permits
//
// With [Expirable.WithLimit], the number is an argument of each acquire, and an idle semaphore has no key in Redis.
// TrySetPermits and WithDefault store the number instead, which Java clients require. The key that stores the number
// never expires, and keeps its value even if you change the number in your code.
//
// If Redis loses a stored number, Acquire blocks. The first Release of a plain Semaphore then recreates the key, but
// with only the permits that this call releases. A semaphore that uses WithDefault restores the lost number by itself.
//
// # Order of waiters
//
// Clients take turns. Within a client, a caller never overtakes an earlier one that wants the same number of permits.
// But callers that want one permit can starve a caller that wants five. The example of [Expirable.AcquireN] shows how
// to prevent that.
//
// The order isn't strict. Redisson takes free permits regardless of who is waiting. So does a TryAcquire without Wait,
// unless other callers of the same client are waiting. Callers with different limits wait in different queues, and
// those queues race for the free permits.
//
// A caller whose context has a deadline may be passed over in the last quarter of the time until that deadline. It then
// gets only permits that no other waiter wants. Callers without a deadline keep their place, even if they use [Wait].
//
// # Retries
//
// A request takes effect at most once, however often the client retries it. After ten minutes without a reply its outcome can't
// be determined, and the client logs that permits may have leaked.
//
// One call can acquire up to 10,000 permits of an Expirable. The call gets all of the permits or none, but while it
// runs, other callers may see some of them as acquired.
package rsemaphore
