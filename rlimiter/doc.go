// Package rlimiter provides a distributed rate limiter with a sliding window. Get one from a client:
//
//	calls := client.RateLimiter("partner-api")
//	set, err := calls.TrySetRate(ctx, rlimiter.Overall, 100, time.Second) // once
//	...
//	err = calls.Acquire(ctx, 1) // blocks until a permit is available
//
// # Guarantees
//
// In any period of the length of the interval, no more permits are granted than the rate allows. Unused permits don't
// accumulate. Only the server's clock matters; if it is set back, permits become available up to one interval late.
// Times are in whole milliseconds, which costs half of the rate if the interval is a millisecond.
//
// A grant whose reply is later than a tenth of the interval plus two round trips is undone and requested again, up to
// three times. Otherwise its permits would be used too close to those of the next interval.
//
// # Order of waiters
//
// Clients take turns, and each serves its callers in order, so small requests can't starve a large one. The order isn't
// strict: Redisson, Allow and a TryAcquire that doesn't wait take whatever is available. In the last quarter of its
// context's time, a caller gets only permits that no other waiter wants.
//
// Permits that Release or a rate change makes available go to the waiters at once. Other clients notice a shorter
// interval, Delete, or a change by Redisson at their next poll.
//
// The time in a refusal is an estimate. It can be too long in a window of over 2,000 grants, and too short while other
// clients are waiting.
//
// # Sharing a limiter with Redisson
//
// The keys are those of Redisson's RRateLimiter. Redisson uses the client's clock, so all clocks must agree. Before
// 4.8.0, its release leaves the grants in the window. The next command of a Go client then recounts them, at about
// 2,000 per millisecond.
package rlimiter
