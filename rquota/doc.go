// Package rquota limits usage per customer, and the use of outside APIs, across all processes.
//
//	api := client.Quota("llm", rquota.Rate("requests", 60, time.Minute), rquota.Rate("tokens", 40_000, time.Minute))
//	grant, err := api.Acquire(ctx, rquota.Cost("tokens", estimate)) // blocks; "requests" costs 1
//	err = grant.Settle(ctx, rquota.Cost("tokens", used))            // refunds or charges the difference
//
// A quota has one or more limits: token buckets ([Rate]) and fixed windows ([Window]). A call is charged to all of
// them, or to none. Use package rlimiter instead for an exact sliding window, or to share a limit with Redisson.
//
// # Limits are arguments
//
// Redis stores only what was used, under the name of each limit. A changed limit applies to the next call, and what
// was used still counts. Processes may disagree during a deploy: each applies its own limits to the shared usage.
// If they disagree on the period of a [Window], the shorter one resets the count; give the new one another name.
// A quota needs no set-up. It is one small key, which expires when all buckets are full, and all windows and any
// pause have ended. Delete that key to forget the usage or to end a pause.
//
// # Waiting
//
// [Quota.Acquire] reserves the first time at which all limits have room, after all earlier reservations. It is charged
// at once, sleeps until that time, and then confirms. So waiters are served in order across clients, a large cost
// doesn't starve, and a grant takes two commands, or three after a slow one. [Quota.Allow] is refused while others wait.
//
// A reservation stays charged if its caller cancels. So does one that falls into a pause, or that is confirmed too
// late; its caller reserves again. Too late is after the end of its window, or by more than 100 ms, a few round trips
// and 1 % of the time in which the fastest limit refills. A reply that takes as long is confirmed again. Reservations
// keep their times when a limit is changed or a grant is settled.
//
// A window can be reserved from ten minutes before it begins. Until then its waiters sleep without a reservation, so they
// block nobody if the limit is raised.
//
// # Failures
//
// Only the server's clock counts. A command that is retried, or that the network repeats, can be charged twice, but
// never lets more pass than the limits allow. A refund runs at most once. If Redis loses the key, usage starts at zero.
package rquota
