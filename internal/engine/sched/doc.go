// Package sched decides who goes next: among the callers of one client, and among the clients that wait for one name.
// It grants nothing. If its state is lost, denied or wrong, order and cost suffer, but safety doesn't. A grant costs
// at most eleven commands, however many clients wait. Tickets expire if a stuck slot migration keeps their clients out.
//
// # Within a client
//
// The callers that compete for a name form a [Line]. They are served in order of arrival, and one whose [Deadline] is near is passed over while others wait. For a time
// [Slice] after a grant, a client passes what it releases to its own callers.
//
// # Between clients
//
// Plain, fenced and write locks, semaphores, limiters and quotas have one queue of clients in Redis (queue.lua). A lock counts
// as one permit. A semaphore whose callers bring their own limit has one for each limit, and a quota for each
// set of limits. What is said of limiters also holds for quotas.
//
//	ticket     a client's place in the queue, however many of its callers wait. A refused attempt adds it, and
//	           every attempt refreshes it. A client that is served goes to the back, or leaves.
//	offer      free permits that are left to one ticket. Its client is notified on a channel of its own.
//	grace      how long an offer lasts: 50 ms and two round trips. A ticket whose offer lapses is removed.
//	front      the first ticket. Only its client listens on the shared channel, where every release is announced.
//	           While the queue moves, it listens on its own channel instead.
//	second     the ticket behind the front of a limiter. No release moves that queue, so it steps in if the front doesn't.
//	outsiders  subscribers of the shared channel that have no ticket: Redisson, and clients with
//	           another limit or without permission for the queue. They share one ticket, which has a short grace.
//
// Every script that touches the queue walks it from the front. It removes dead tickets, moves those whose callers are
// all near their deadline behind the others, makes offers for what is free, and notifies a new front. So a grant
// costs the same number of commands however many clients wait. A walk has at most 100 steps, which bounds the work of
// a script but not the rate: each client that takes an offer walks on. In a queue that stands still, each client also
// removes the expired tickets right behind its own.
//
// # An example
//
// Client a holds a lock. b+1 means that the ticket of b has an offer of one permit. TestFourClientsTakeTurns plays this.
//
//	time   command                    queue    notified  because
//	 0 ms  b is refused               b                  it is the front, so it listens on the shared channel
//	 1 ms  c is refused               b c                it listens on its own channel
//	 2 ms  d is refused               b c d
//	10 ms  a releases                 b+1 c d  b         b also sees the release on the shared channel
//	11 ms  a tries again, is refused  b+1 c d a          the lock is free, but left to b
//	12 ms  b acquires                 c d a    c         c is the new front; it is frozen
//	20 ms  b releases                 c+1 d a  c
//	70 ms  b follows up               d+1 a    d         the offer to c has lapsed
//	71 ms  d acquires                 a        a
//
// # Failures
//
//   - A client is killed. Nobody receives its offer, so the same walk goes on to the next ticket.
//   - A client is frozen. The client whose command made the offer follows it up after the grace, also if it is closing.
//   - A live client is taken for dead. See the next section.
//   - A holder dies, or a limiter's permits return. The front makes an attempt at that time, and the others a little
//     later: at most a grace for each client ahead.
//   - The ticket of a failed client holds a limiter's permits back. It expires within a poll interval, and those that
//     it holds back know when.
//   - Anything else, such as a deleted queue or a lost message: every client makes an attempt at its poll interval.
//   - A client is refused SUBSCRIBE or PUBLISH. The queue still works, and the client finds its offers by polling (poller.go).
//     After a refused PUBLISH, the other clients of that name poll too, for a short time (rivals.go).
//     The clients of a quota race without PUBLISH, as do clients whose ACL allows only the name's shared channel.
//   - The queue is denied, or its slot is migrating. Clients listen on the shared channel and race.
//
// Waiters are delayed by one poll interval in these cases:
//
//   - The holder's client and the first clients in the queue fail together, or several clients of a limiter fail.
//   - A client fails while a limiter withholds permits for its large request.
//   - A client's notification is lost or late.
//   - Redisson releases the name, and the first Go client in the queue has failed.
//   - A client releases the name and is closed, while over about 15 frozen clients are at the front.
//   - A small request waits at a semaphore behind over 100 clients that each ask for more than is free.
//   - Readers wait behind a writer whose client fails.
//
// Package integration/simulation/liveness checks the resulting bounds over random workloads, but not the last four of these cases.
//
// # A client that misses its turn
//
// A dead client must not block the queue. So a walk removes a ticket if its client doesn't take an offer within the
// grace, or if the server counts no subscriber when it publishes the notification.
//
// That can also happen to a live client whose notifications are lost, late or uncounted. The client's next attempt, at
// most one poll interval later, restores the ticket at its old place, because a client that always rejoined at the back
// would starve. The client then polls instead of relying on notifications: every 25 ms at the front, every 50 ms in
// second place, and so on. The fast polling ends when the client is served or one poll interval has passed. Each time
// that the ticket is restored again, the fast polling lasts twice as long.
//
// As a result, a client that receives no notifications, and no refusal either, gets about one turn per poll interval at a busy name,
// instead of an equal share.
//
// # Files
//
//	line.go       who is next among the callers of a client; slots.go stores them
//	deadline.go   when a caller is passed over
//	slice.go      time slices
//	scheduler.go  what a client shares among its names
//	followup.go   following up offers
//	contender.go  what a waiting client listens to, and when it makes its next attempt
//	recovery.go   how a client recovers after its ticket was removed
//	misses.go     how long a waiter polls after a missed turn
//	poller.go     the extra polls of a waiter, and their budget
//	refusals.go   the channels and commands that Redis has refused
//	rivals.go     the names on which another client can't publish
//	listener.go   a subscription that wakes a waiter
//	request.go    the arguments of queue.lua
//	status.go     its reply
//
// Each Lua file uses only those before it:
//
//	ticket.lua    a ticket and its text
//	store.lua     the two keys
//	walk.lua      who gets an offer
//	queue.lua     what scripts call
package sched
