// Package lock implements what all kinds of locks share. Within one client, memory decides which callers
// hold a lock and who is next. Between clients, Redis decides.
//
// # Terms
//
//   - An entry is this client's state for one lock. The table maps keys to entries.
//   - A waiter is one call of Lock, TryLock or Resume that can't be granted in memory at once.
//   - A line is a sched.Line of waiters that share their attempts: exclusive, readers, fair, or resume.
//   - A grant is one hold, as the entry knows it. The caller gets a Hold that points to it.
//   - The claim is what Redis holds for this client. All grants of an entry share it.
//   - A pending operation is a change to the grants that Redis has yet to confirm.
//   - A ticket is a position in a queue in Redis: of one waiter of a fair lock, of all readers or all
//     writers of a client, or of the exclusive line in the queue of clients (package sched).
//   - The sender is the goroutine that sends an entry's commands.
//   - A lease expires at its local deadline. The key lasts one safety margin longer. In between, the lease's
//     grants are lapsed.
//   - A handle is the string that Detach returns and Resume takes.
//   - A holder ID names this client's claim in Redis. An owner is an explicit identity in a context. Hold.Owner and
//     the log attribute "owner" are holder IDs.
//
// # Model
//
// Callers change the desired state: grants, waiters and pending operations. The sender compares it with the
// claim and sends the one command that is due (nextCommandLocked). At most one command of an entry is in flight.
// Renewals and the checks of fixed leases are separate: watchdogs batch them across entries.
//
// A command carries absolute state, such as "this holder ID has two holds", so a duplicate is harmless.
// After a timeout the sender decides again instead of repeating the old command. Semaphores, latches and
// limiters send increments, which must be deduplicated. They use package numbered instead.
//
// # Under load
//
// A queue must not make each grant slower or more costly, or it would never drain. These rules prevent that:
//
//   - A first attempt waits for its turn in package throttle before its command is built (attempt.go).
//   - An acquire is made for the client, not for one caller. The caller that gets the lock is chosen when the reply
//     arrives (acquire.go).
//   - One command serves as many waiters as possible (readers.go, fair.go).
//   - A waiter whose deadline is near is passed over (sched.Line). fair.go has its own logic for that, because a waiter
//     of a fair lock must first give up its ticket in Redis.
//   - Clients wait in one queue, and a release wakes only the clients that can proceed (clients.go).
//   - Locking, unlocking and canceling take amortized constant or logarithmic time. That relies on the containers
//     listed below, and on the index of enclosing holds in package owner. A command, a loss and a query may scan the
//     waiters or grants that they concern.
//
// # Fast paths
//
// Inline send (sender.go). The caller sends the command itself if no other command of the client is in flight and the
// last reply took under 5 ms. The caller must still be able to return if its context is canceled, but only a deadline
// can interrupt a go-redis read. So an inline command has a deadline of 40 to 50 ms, after which a goroutine retries
// it. Inline sending needs ContextTimeoutEnabled, which Open sets, and isn't used on a cluster or with replicas. It
// isn't used with TLS or Sentinel either, because the deadline closes the connection, and a new connection is expensive
// there.
//
// Local handoff (handoff.go). A client that has acquired a lock gets a time slice of 20 round trips, between 10 and 200
// ms. During that time the lock passes to the next local waiter in memory or with one command; that file has the table.
// The slice is shorter while Redisson contends for the lock, and a TryLock that bypasses the queue of clients gets no slice.
//
// Shared reads (readers.go). One acquire asks for all waiting readers. If a reply shows no waiting writer, then for one
// time slice a reader that arrives while a command is in flight gets its hold in memory.
//
// A handoff in memory and a joining reader need at least half of the lease left. With WithReplicas, only an acquire
// passes a lock on.
//
// Local re-entry (reentry.go). Under a renewed hold, a re-entry waits for Redis neither to begin nor to end, unless it asks
// for a lease, a minimum hold time or the first fencing token, or a Detach is in flight. The release of the last write hold
// waits. Every command carries all live holds, and an update follows if the counts have differed for 10 ms.
//
// # Adding a rule for one hold
//
// Store the state of such a rule in the grant, not in the lease. All auto-renewed grants of an entry share one lease,
// and a local handoff passes that lease on to the next caller. Extend shows what it costs to change the shared lease:
// an extended exclusive lock can't be handed off, and a reader's extension must be removed when that reader unlocks
// (extension.go).
//
// All paths create grants in addGrantLocked. A grant that reaches its maximum hold time (limit.go) ends like an expired
// grant: its context is canceled, and the lock is released after the safety margin.
//
// # Layers
//
// Calls validate arguments, take the mutex, block, and build errors:
//
//	kind.go        what differs between kinds of locks
//	lock.go        Lock, TryLock, Resume, Unlock; blocking for a grant
//	call.go        one acquisition and its hooks, in two steps for the members of a multi lock
//	hold.go        the caller's Hold; blocking for a confirmation
//	detach.go      Detach; blocking for a transfer
//	query.go       IsLocked, HoldCount, TTL and other queries
//	gate.go        the queries of a quorum that waits for one member
//	replaced.go    the prefix of scripts that store data beside a plain lock
//	force.go       ForceUnlock and other commands that bypass the sender
//	errors.go      error values and their texts
//
// The runtime owns goroutines, timers and the calls to Redis:
//
//	table.go       the entries of a client, and their reference counts
//	entry.go       the entry, its mutex and its deferred effects
//	spares.go      the parts of entries that are reused
//	invariants.go  the checks that tests run at every unlock
//	sender.go      the send loop, in the background or inline
//	retry.go       backoff after a command without a reply
//	timer.go       the entry's timer, and the watchdog's callback
//	server_time.go the server's clock
//	shutdown.go    the table as a drain.Registry
//	diagnose.go    warnings about a call that waits for its own hold
//	overlooked.go  warnings about an IsHeld or Unlock that misses its hold
//	leak.go        holds that were dropped without Unlock
//	report.go      waiters and grants for package report; breaking a deadlock
//
// Decisions run under the mutex:
//
//	claim.go       what Redis holds for this client, and every transition of it
//	plan.go        the next command and its arguments
//	attempt.go     which line makes the next acquire, and when
//	parse.go       one parser for each kind of reply
//	reply.go       dispatching replies
//	request.go     what a caller asked for
//	waiter.go      enqueueing, timing out and canceling waiters
//	admit.go       what needs no reply: limits, re-entries, tries that must fail
//	line.go        a line: its schedule and its subscription
//	acquire.go     replies to acquire: granted, busy, failed
//	grant.go       adding and ending a grant; its lease and minimum hold time
//	pending.go     pending operations; replies to update and release
//	loss.go        expiry and loss
//	check.go       finding the loss of a fixed lease
//	restart.go     finding the loss of any claim after a restart
//	margin.go      expired grants, until their safety margin has passed
//	limit.go       grants that reach their maximum hold time
//	reentry.go     who may re-enter; which hold an Unlock(ctx) means
//	lapsed_reentry.go  re-entries that end before the hold around them
//	enclosing.go   the hold from which a context derives
//	handoff.go     who passes the claim to the next local caller, and how
//	handoff_command.go  passing it with an update or a transfer
//	readers.go     one acquire for all readers; joining in memory
//	missed_phase.go  readers that have missed a read phase
//	extension.go   ending a reader's longer lease with its hold
//	clients.go     the exclusive line's place in the queue of clients
//	contention.go  what busy replies have shown
//	ticket.go      tickets and their removal
//	fair.go        the batches of a fair lock's tickets
//	transfer.go    moving a claim to a handle and back
//
// They keep their state in these containers:
//
//	roster.go      a list that members leave in constant time
//	waiters.go     the waiters, by line, scope and owner
//	grants.go      the live grants, their counts and their nesting
//	leases.go      the leases, by deadline
//
// # States
//
// The claim (claim.go):
//
//	none, uncertain → owned      an acquire is granted
//	owned → uncertain            a release is sent
//	owned → none or uncertain    the last grant's margin ends; Redis reports a loss; a restore times out
//	none → uncertain             an acquire may have run, but has no reply
//	uncertain → none             a release is confirmed; an acquire is busy; time passes
//	any → none                   a transfer is confirmed; the client is closed
//
// A waiter (waiter.go):
//
//	waiting → done, reentering, undoing, canceled
//	reentering → done, undoing, canceled; back to waiting if its grant is lost
//	undoing → done, canceled
//
// A grant (grant.go):
//
//	pending → active             Redis confirms the re-entry
//	any → ended                  release, Detach, expiry, its limit, loss, a failed re-entry, Close
//
// A ticket (ticket.go):
//
//	joining → queued             Redis confirms the ticket of a fair lock
//	joining, queued → leaving    nobody wants it any more
//	any → gone                   Redis has removed it, or has granted the lock for it
//	gone → leaving               a delayed attempt may have created it again
//
// # Invariants
//
// ARCHITECTURE.md lists the invariants that this package shares with the scripts and with other packages.
//
//   - Live grants imply an owned claim.
//   - After a release is sent, nobody gets a grant until a new acquire is granted.
//   - A hold's context ends before its loss is logged, and before the next waiter gets the lock. After a loss,
//     only Err is certain to report that by then; Done may close a moment later.
//   - An expired grant blocks local waiters until its safety margin has passed or its holder calls Hold.Unlock.
//     A loss, a confirmed Detach and Close end the margin early.
//
// # Mutex rules
//
// The order is table.mu, entry.mu, the watchdog's mutex, a lease's mutex. The index of a scope is locked under entry.mu.
//
//   - A function whose name ends in Locked needs entry.mu. It doesn't block, call Redis or run user code. It may
//     call the watchdog, subscribe, start a task, set the timer and wake the sender. Everything else goes through
//     afterUnlockLocked.
//   - If it needs the time, it takes it as a parameter. Its caller reads the clock after taking the mutex.
//   - A function whose name ends in AndUnlock releases a mutex that its caller took.
//   - entry.lock doesn't check leases. Code that needs them current calls expireLocked.
package lock
