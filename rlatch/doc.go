// Package rlatch provides a distributed count-down latch, on which callers block until others have
// counted it down to zero. Get one from a client:
//
//	done := client.Latch("import:42")
//	set, err := done.TrySetCount(ctx, 3) // the first caller sets it
//	...
//	err = done.CountDown(ctx)            // by each of three workers
//	...
//	err = done.Await(ctx)                // by any number of waiters, anywhere
//
// # Rounds
//
// Set the count before anyone waits. A latch without a count is open: Await returns immediately, and
// CountDown does nothing.
//
// After the count reaches zero or the latch is deleted, setting it again starts a new round. All waiters
// of the old round return, however soon the new round starts. There is one exception. Redisson does not
// record the end of a round. If a Java client counts down to zero and the latch is set again before a
// waiter has checked the latch, that waiter also waits for the new round.
//
// # Names
//
// The channel is Redisson's, redisson_countdownlatch__channel__{name}, with braces around the whole name.
// If the name has its own hash tag, as "x{y}z" does, the channel and the key are in different cluster
// slots, but a script that uses sharded pub/sub must stay within one slot. On a cluster, calls with such
// a name therefore return ErrInvalid, unless WithShardedPubSub turns sharded pub/sub off.
package rlatch
