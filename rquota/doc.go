// Package rquota limits usage per customer, and the use of outside APIs, across all processes.
//
//	api := client.Quota("llm", rquota.Rate("requests", 60, time.Minute), rquota.Rate("tokens", 40_000, time.Minute))
//	grant, err := api.Acquire(ctx, rquota.Cost("tokens", estimate)) // blocks; "requests" costs 1
//	err = grant.Settle(ctx, rquota.Cost("tokens", used))            // refunds or charges the difference
//
// A quota has one or more limits: token buckets ([Rate]), fixed windows ([Window]) and calendars ([Day], [Month]).
// A call is charged to all of
// them, or to none. Use package rlimiter instead for an exact sliding window, or to share a limit with Redisson.
//
// # Limits are arguments
//
// Redis stores only what was used, under the name of each limit. A changed limit applies to the next call, and what
// was used still counts. Processes may disagree during a deploy: each applies its own limits to the shared usage.
// If they disagree on the period of a [Window], the shorter one resets the count; give the new one another name.
// A quota needs no set-up. It is one small key, which expires when all buckets are full, and all windows and any
// pause have ended; with a calendar, at most a period later. [Quota.Usage] reads it, and [Quota.Reset] removes it.
//
// # Waiting
//
// [Quota.Acquire] charges a call when it passes, so a caller that gives up costs nothing. The callers of a client are
// served in order, and clients in turn, so a large cost doesn't starve. [Quota.Allow] is refused until the first waiter is due.
//
// Each set of limits has its own queue: calls under a raised plan pass at once, and those that already wait keep their
// limits. Waiters notice a refund or a reset at once, or within the poll interval if it was made under other limits.
//
// # Failures
//
// Only the server's clock counts. If it is set back, as by a failover, rates and pauses go on, and a window lasts that much
// longer. An Allow that is retried, or that the network repeats, can be charged twice, but never lets more pass than the
// limits allow. Acquire, Settle and Reset take effect at most once. If Redis loses the key, usage starts at zero.
package rquota
