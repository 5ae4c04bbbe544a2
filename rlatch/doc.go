// Package rlatch provides a distributed count-down latch, on which callers block until others have counted it down to
// zero. Get one from a client:
//
//	done := client.Latch("import:42")
//	set, err := done.TrySetCount(ctx, 3) // the first caller sets it
//	...
//	err = done.CountDown(ctx)            // by each of three workers
//	...
//	err = done.Await(ctx)                // by any number of waiters, anywhere
//
// Set the count before anyone waits. A latch without a count is open: Await returns immediately, and CountDown does
// nothing.
//
// After the count reaches zero or the latch is deleted, setting it again starts a new round. All waiters of the old
// round return, however soon that happens. But Redisson doesn't record the end of a round. If a Java client counts down
// to zero and the latch is set again before a waiter has checked it, that waiter also waits for the new round.
//
// On a cluster, a name or prefix with a hash tag is ErrInvalid, unless WithShardedPubSub turns sharded pub/sub off:
// Redisson's channel would be in another slot than the key.
package rlatch
