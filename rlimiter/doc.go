// Package rlimiter provides a distributed rate limiter with a sliding window. Get one from a client:
//
//	calls := client.RateLimiter("partner-api")
//	set, err := calls.TrySetRate(ctx, rlimiter.Overall, 100, time.Second) // once
//	...
//	err = calls.Acquire(ctx, 1) // blocks until a permit is available
//
// # Guarantees
//
// In any period of the length of the interval, no more permits are granted than the rate allows. Only the clock of the
// Redis server matters, not those of the clients. Times are in whole milliseconds, so a permit can become available up
// to a millisecond late. That costs a thousandth of the rate if the interval is a second, and half of it if the
// interval is a millisecond.
//
// If the reply to a grant is lost or delayed, its permits would be used too close to the permits of the next interval.
// So a grant that is older than a tenth of the interval plus two round trips is undone and requested again, up to three
// times in a row.
//
// Unused permits do not accumulate while a limiter is idle. If the server's clock is set back, permits
// become available up to one interval late.
//
// # Waiting
//
// When there are too few permits, Redis replies with the time until there will be enough, and the client
// retries then, or within the interval of WithPollFallback if that is sooner.
//
// A client's goroutines that wait for the same limiter form one queue, however many permits each wants. One command
// requests permits for all goroutines that can be served, and stops at the first request that does not fit. Callers
// that want one permit therefore cannot starve a caller that wants many.
//
// Waiting clients form a queue in Redis, with one ticket per client. A client gets only the permits that the clients
// ahead of it are not waiting for, so small requests cannot starve a large request of another client either. The first
// client retries when there will be enough permits, and the second client retries a little later. The other clients are
// notified when they move up. A client that is served goes to the back of the queue. If a client dies while permits are
// accumulating for its request, it delays the others by about one poll interval.
//
// The order between clients is not strict. Redisson, Allow and a TryAcquire that does not wait take whatever is
// available, and a client loses its place when its last waiter leaves. If the ACL denies access to the queue, permits
// go to whoever asks first. A [PerClient] limiter needs no such queue.
//
// Permits that Release or a rate change makes available go to the waiters of all clients at once. Other clients notice
// a shorter interval, Delete, or a change by Redisson at their next poll.
//
// # Overload
//
// In a long queue the first caller has almost no time left, so its work would fail. A caller is therefore passed over
// in the last quarter of the time that its context had left when the call began. It then gets only permits that no
// other waiter wants. Callers without a deadline keep their place, even if they use [Wait]. Permits that are granted
// for a caller that has left go to another waiter.
//
// # Sharing a limiter with Redisson
//
// The keys are those of Redisson's RRateLimiter. Redisson uses the client's clock, so all clocks must
// agree if Java clients share the limiter. It also grants permits up to a millisecond earlier. Before
// 4.8.0, its release raises the number of free permits but leaves the grants in the window.
// A Go client that finds more free permits than the grants allow recounts them.
//
// # Cost
//
// An acquisition is one command, and concurrent acquisitions of one client share a command. A single
// acquisition blocks Redis for at most about a millisecond, however many grants the window holds. There is one
// exception: if the number of free permits is wrong or missing, as after a release by Redisson or an
// eviction, the next command recounts all grants, at 2,000 per millisecond.
//
// A refusal reports a time after which there will be enough permits, unless others acquire them first. In a large
// window that time can be an overestimate: if grants have several permits each, more than 1,000 grants must leave the
// window first, and more than 1,000 may stay. The estimate doesn't delay waiters. If there are enough permits but other
// clients are ahead in the queue, the reported time is only the time until the next grant leaves the window.
//
// Besides the window, Redis stores about 100 bytes per client, until a second after its last request, and
// a ticket for each client that waits.
package rlimiter
