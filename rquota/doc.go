// Package rquota limits usage per customer, and calls to external APIs, across all processes.
//
//	api := client.Quota("llm", rquota.Rate("requests", 60, time.Minute), rquota.Rate("tokens", 40_000, time.Minute))
//	grant, err := api.Acquire(ctx, rquota.Cost("tokens", estimate)) // blocks; "requests" costs 1
//	err = grant.Settle(ctx, rquota.Cost("tokens", used))            // refunds or charges the difference
//
// A quota has one or more limits: token buckets ([Rate]), fixed windows ([Window]) and calendars ([Day], [Month]). A
// call is charged to all limits, or to none. Use package rlimiter instead for an exact sliding window, or to share a
// limit with Redisson.
//
// # Limits are arguments
//
// Redis stores only the usage, under the name of each limit. A changed limit applies to the next call, and the earlier
// usage still counts. Processes may disagree during a deploy: each applies its own limits to the shared usage. If they
// disagree on the period of a [Window], the shorter period resets the count, so give a window with a new period a new
// name.
//
// A quota needs no setup. Its usage is one small key, which expires when all buckets are full and all windows and any
// pause have ended. With a [Day] or [Month], the key expires up to one period later. [Quota.Usage] reads the usage, and
// [Quota.Reset] clears it.
//
// # Waiting
//
// [Quota.Acquire] charges a call only when the call may proceed, so a caller that gives up costs nothing. The callers
// of one client are served in order, and clients take turns, so a call with a large cost doesn't starve. One command
// serves many waiters of a client. [Quota.Allow] doesn't overtake waiters: it refuses calls until the limits have room
// for the first waiter.
//
// Each set of limits has its own queue. So after a customer's limits are raised, new calls don't wait behind calls with
// the old limits, and the calls that are already waiting keep the old limits. Waiters notice a refund or a reset at
// once if it was made with the same limits, and otherwise within the poll interval (see holdfast.WithPollFallback).
//
// # Failures
//
// Only the server's clock matters. If that clock is set back, as can happen in a failover, rates and pauses are not
// affected, but the current window lasts that much longer.
//
// If the command of an Allow is retried, or the network duplicates it, the call can be charged twice. That never admits
// more calls than the limits allow. A duplicate of Pause can lengthen the pause. Each call of Acquire, Settle or Reset
// takes effect at most once. If Redis loses the key, usage starts at zero.
package rquota
