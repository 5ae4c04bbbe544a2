// Package rlimiter provides a distributed rate limiter with a sliding window. Get one from a client:
//
//	calls := client.RateLimiter("partner-api")
//	set, err := calls.TrySetRate(ctx, rlimiter.Overall, 100, time.Second) // once
//	...
//	err = calls.Acquire(ctx, 1) // blocks until a permit is available
//
// # Guarantees
//
// No period as long as the interval contains more granted permits than the rate. Only the clock of the
// Redis server matters, not those of the clients. Times are in whole milliseconds, so a permit can become
// available up to a millisecond late. That costs a thousandth of the rate if the interval is a second,
// and half of it if the interval is a millisecond.
//
// A grant whose reply is lost or delayed would be used too close to those of the next interval. If it
// is older than a tenth of the interval plus two round trips, it is undone and requested again, up to three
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
// A client's goroutines that wait for the same limiter form one queue, however many permits each wants.
// One command asks for all of them that can be served, and stops at the first request that does not fit.
// Callers that want one permit therefore cannot starve a caller that wants many.
//
// Waiting clients form a queue in Redis, with one ticket for each. A client gets only the permits that those ahead
// of it do not wait for, so small requests cannot starve a large one of another client either. The first client
// retries when there will be enough permits, and the second a little later. The others are notified when they move up.
// A client that is served goes to the back. One that fails while permits are saved up for it holds the others back for about
// a poll interval.
//
// The order between clients is not strict. Redisson, Allow and a TryAcquire that does not wait take whatever is available,
// and a client loses its place when its last waiter leaves. If the ACL denies the queue, permits go to whoever asks
// first. A [PerClient] limiter needs no such queue.
//
// Permits that Release or a rate change makes available go to the waiters of all clients at once. Other clients notice
// a shorter interval, Delete, or a change by Redisson at their next poll.
//
// # Overload
//
// In a long queue the first caller has almost no time left, so its work would fail. A caller in the last quarter of
// the time that its context gave it is therefore passed over, and gets only permits that no other waiter wants.
// Callers without a deadline, and those limited only by [Wait], keep their place. Permits that are granted for a
// caller that has left go to another waiter.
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
// A refusal reports a wait that is long enough, unless others acquire the permits first. It can be longer
// than necessary if grants have several permits, over 1,000 must leave the window and over 1,000 may stay.
// Waiters aren't delayed by that. If the permits are left to other clients, the wait is only the time until the
// next grant leaves the window.
//
// Besides the window, Redis stores about 100 bytes per client, until a second after its last request, and
// a ticket for each client that waits.
package rlimiter
