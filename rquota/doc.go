// Package rquota limits usage per customer, and calls to external APIs, across all processes.
//
//	api := client.Quota("llm", // for 60 requests and 60,000 tokens a minute; each rate leaves room for its burst
//		rquota.Rate("requests", 59, time.Minute).Burst(1),
//		rquota.Rate("tokens", 40_000, time.Minute).Burst(20_000))
//	grant, err := api.Acquire(ctx, rquota.Cost("tokens", estimate)) // blocks; "requests" costs 1
//	err = grant.Settle(ctx, rquota.Cost("tokens", used))            // refunds or charges the difference
//
// A quota has one or more limits: token buckets ([Rate]), fixed windows ([Window]) and calendars ([Day], [Month]). A
// call is charged to all limits, or to none. Use package rlimiter instead for an exact sliding window, or to share a
// limit with Redisson.
//
// # Limits are arguments
//
// A quota needs no setup. Redis stores only the usage, under the name of each limit, in a key that expires. A changed
// limit applies to the next call, and the earlier usage still counts. Give a [Window] with a new period a new name, or
// the shorter period resets the count during the deploy.
//
// # Waiting
//
// [Quota.Acquire] charges a call only when the call may proceed. Clients take turns, and each serves its callers in
// order, so a large cost doesn't starve. [Quota.Allow] doesn't overtake waiters. Each set of limits has its own queue,
// so calls that are already waiting keep the old limits.
//
// # Failures
//
// Only the server's clock matters. If it is set back, the current window lasts that much longer. A retried Allow can be
// charged more than once, and a duplicate of Pause can lengthen the pause. Acquire, Settle and Reset take effect at most
// once. If Redis loses the key, usage starts at zero.
package rquota
