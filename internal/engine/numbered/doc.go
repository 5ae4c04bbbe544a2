// Package numbered runs operations that must not run twice, such as acquiring a permit or decrementing a count.
// The stored value doesn't show whether such an operation has run. Yet a reply can be lost and the command
// retried, and the network can deliver a duplicate minutes later.
//
// Locks don't use this package, and their sender (package lock) is deliberately separate. A lock sends absolute
// state, such as "this holder ID has two holds", which is safe to repeat and can be superseded by a newer command.
// Semaphores, latches and limiters send increments. Those must be deduplicated, which needs a record in Redis and
// retries of the identical command.
//
// # Protocol
//
// An [Operation] is one caller's request. A client sends the operations on one key in commands, one command at a
// time. Operations that arrive while a command is in flight are batched into the next one. Each command has a
// higher sequence number than the previous one, and each operation has a deadline in server time. Retries of a
// command are identical. Redis keeps one small record per client and key, with the last sequence number and its
// results (record.lua).
//
//	number in the record    what a command does
//	lower, or no record     runs the operations whose deadline hasn't passed and records
//	                        their results; records the others as late
//	the same                returns the recorded results
//	higher                  nothing
//
// The client retries until it gets the results, and then knows what was done.
//
// A [Batch] is a group of operations that are chosen only when their command is built. It runs after the command's
// other operations. A queue of waiters uses it to ask for whoever is waiting at that moment.
//
// # Guarantees
//
//   - An operation runs at most once, whenever its duplicates arrive. It never runs after its deadline:
//     [Operation.Deadline], and at the latest the command timeout after it was sent.
//   - The caller returns at its deadline or when its context is canceled, even if Redis is unresponsive.
//     [OnCancel] determines what then happens to the operation.
//   - The client retries for ten minutes, the guaranteed lifetime of the record. After that the outcome is
//     unknown, and the reply has MaybeRan set.
//   - A record is deleted when the client hasn't used its key for some seconds, and no waiter is about to poll.
//
// # Assumptions
//
// The server must keep its data, and its clock must not jump ahead by minutes. An operation can run twice in
// two cases:
//
//   - The server evicts only the record, and a duplicate arrives before the deadline.
//   - The server's clock is set back, and a duplicate arrives of a command that already got its reply. TCP never
//     sends such a duplicate.
package numbered
