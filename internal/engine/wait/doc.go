// Package wait blocks the callers of semaphores, limiters, quotas, latches and Ensure. Locks, stored results and
// watches have loops of their own, which share its settings and subscriptions.
//
// A command that finds the primitive busy is followed by a subscription and another command. The next one is due
// when a message arrives, the TTL from Redis passes or the poll interval passes. A message only causes a command:
// Redis decides each time.
//
// A caller of [Loop.Acquire] makes its own attempts. That suits a latch and Ensure, which admit all waiters or none.
// Without channels, the callers of one name share their extra polls; see shared_poll.go.
//
// # Queues
//
// Callers of [Loop.Enqueue] compete for permits, so those of one client and key form a queue. They make no attempts
// of their own. The queue asks for them, with one command at a time:
//
//	ask      the requests in one command. They are chosen when the command is built.
//	class    requests that are interchangeable: a grant for one of them can go to any other
//	attempt  consecutive requests of one class in an ask. It is one operation of the script.
//	blocked  the last ask was refused, at least in part
//
// A grant belongs to the queue. It goes to the first waiter of its class that was in the queue when the ask was built,
// and is undone only if there is none. A later caller doesn't get it, because Redis may have granted it before that
// call began.
//
// The waiters form a [sched.Line], so one whose deadline is near gets only what the others cannot use.
//
// While a queue is blocked, its asks are short, and a newcomer causes none unless it wants less than was refused or
// doesn't wait. So the work per event doesn't grow with the number of waiters, except that a grant whose caller has left
// may search those of other classes.
//
// # Other clients
//
// A local queue has one ticket in the queue of clients in Redis, which package sched describes. When its client releases permits, a
// blocked queue asks in the same command. During the client's time slice that ask keeps the released permits.
// Afterwards it gets only what the tickets ahead of it can't use. An ask takes whatever is free only if none of its
// callers waits.
//
// # An example
//
// Client B holds the only permit of an expirable semaphore with a limit (WithLimit), and a caller of client A wants it.
// The scripts named permits_*.lua are in package rsemaphore.
//
//  1. rsemaphore/acquire.go builds a [Request]. The method request in rsemaphore/counter.go selects the queue of its
//     limit.
//  2. Acquire of package object makes the request visible to reports and Shutdown, and blocks in [Loop.Enqueue].
//  3. The queue builds an ask for the waiters of A. The request's [Acquirer] builds the operation, and later decodes
//     its reply. Package numbered sends the ask so that it runs at most once.
//  4. Redis refuses the ask, and adds A's ticket to the queue of clients.
//  5. A subscribes to the shared channel if its ticket is first, and otherwise to its own channel. A then retries,
//     because it may have missed an offer in between.
//  6. B releases the permit. The release calls [Loop.Releasing], so that permits_settle.lua offers the permit in the
//     same command to the first ticket that it fits.
//  7. A receives the message and retries, and permits_acquire.lua grants the permit. A's ticket is removed, or goes
//     to the back if A has more waiters.
//  8. The caller returns from Enqueue with the permit's ID. rsemaphore/registry.go registers the permit, so that
//     Shutdown and reports find it, and passes its lease to the watchdog.
//  9. Unless that lease is fixed, the watchdog renews it every third of its length. permits_renew.lua is safe to repeat,
//     so renewals bypass this package and package numbered. One that finds the permit missing ends it
//     (rsemaphore/permit.go).
//
// If A is frozen, B offers the permit to the next ticket when the offer to A lapses.
//
// # The five queues on that path
//
//	the local queue       wait/queue.go       a client's callers for one name and limit; "queue" in this package
//	the operations        numbered/queue.go   what a client has yet to send for one key, one command at a time
//	the turns             throttle/queue.go   new work that is held back while a server is overloaded
//	the batches           transport/queue.go  commands for one server, until they leave on a connection
//	the queue of clients  sched/queue.lua     in Redis: one ticket for each local queue that waits
//
// # The script of an expirable semaphore
//
// One command can carry several operations, so one script has them all. Each is a function in the table operations,
// named by its numbered.Operation.Verb. rsemaphore/expirable.go and numbered.NewScript join these files, in this order:
//
//	numbered    clock, record                      the server's time; recognizing a duplicate
//	sched       ticket, store, walk, queue         the queue of clients; loaded on demand
//	wait        clients                            how an operation reaches that queue
//	rsemaphore  number, permits_expiry, expired    shared functions: the number of permits, and their expiry
//	            permits_acquire, permits_release,  the operations of the example
//	            permits_settle
//	            eleven more files                  rare operations, such as extend; loaded on demand
//	numbered    undo                               also rare: undoing a grant that wasn't replicated
//	            perform                            runs the command's operations, and records their results
//
// # Files
//
//	loop.go      Loop, which a client's waits share
//	retry.go     callers that make their own attempts
//	watcher.go   the wakeups of several channels, merged
//	request.go   what a call wants
//
// A request then passes through the other files in this order:
//
//	enqueue.go   the caller's side: joining, timing out, leaving
//	queue.go     the state of a queue, and when it asks
//	ask.go       which requests an ask contains
//	clients.go   the queue of clients
//	attempt.go   what a primitive supplies; the result of an attempt
//	reply.go     who gets the grants and the refusals
//	charge.go    the deadlines of a quota's callers
//	unset.go     the warning about a semaphore without its number
package wait
