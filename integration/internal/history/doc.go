// Package history records and checks a chaos run: the calls of the client processes, their results and times, and the
// faults that the nemesis injected meanwhile.
//
// # Records
//
// Each process appends JSON lines to its own file. It records the start of a call before making it, and the end after
// it returns. A killed process loses at most the ends of its calls in flight. Such a call is open: it may take effect
// at any later time, or never. The nemesis writes events to a file of the same format. Load merges the files.
//
// All times are nanoseconds of CLOCK_MONOTONIC ([Now]), which all processes of a machine share and which setting the
// date does not affect.
//
// # Outcomes
//
//   - [Done]: granted or released.
//   - [Refused]: busy, or the wait timed out. This is always legal.
//   - [Lost]: the hold to release or extend had been lost, and the holder was notified.
//   - [Unknown]: no conclusive reply arrived. Anything that the call acquired is released in the background.
//   - [Failed]: an unexplained error, which is a violation.
//
// # When a hold is certain
//
// A process may be paused for longer than any lease between the return of a call and reading the clock. A hold
// therefore counts only while its holder observes it. An observation reads the clock and then finds that Err of the
// hold's context is nil.
//
// A hold is certain from the end of its acquisition to its last observation (Op.Seen). Nothing is known about the time
// from then to the release. It is a violation if two mutually exclusive holds are certain at the same time, because
// the first holder was not notified of its loss before the second acquired. This also covers a paused or partitioned
// process: its own clock must end the hold before the key expires on the server.
//
// # Data loss
//
// No clock reveals that a server restarted empty, that a failover dropped unreplicated writes, or that a key was
// deleted or evicted. A holder finds out at its next renewal or check, or else at the deadline of its lease. Another
// client may acquire the lock until then. An event that loses data therefore opens a window:
//
//   - It opens when the event starts: the old master is killed, paused or partitioned, the DEL runs, or memory runs
//     short.
//   - It closes one lease after the event ends, because the old master may have acknowledged a renewal until then. The
//     event ends when the old master has stopped serving and the promoted or empty one serves, or when there is enough
//     memory again.
//
// The lease is the longest one requested for the hold. A process's renewed holds of one lock all last as long as the
// one that was extended furthest.
//
// Inside the window, a hold whose acquisition started before the event ended is not certain, so two clients may hold
// the lock. The same applies to holds derived from it without a command to Redis, by re-entry or local handoff, and to
// readers that join it within a time slice of the event. In a read-write lock, both holds must be renewed.
//
// So the checker can't see a handoff after a loss: its caller was usually waiting before the event ended, and is excused like
// any such caller. The tests of the primitives in fake time cover that case. Nothing else is excused:
//
//   - A name has no window if it was neither held when the event started nor requested before it ended. Holds acquired
//     afterwards exclude each other immediately.
//   - An event affects only the names in its scope: all names, a list, or the slots of one node.
//   - A hold that is still observed after the window is certain again. Either the current server renewed it, or its
//     holder should have been notified.
//
// A restart has a rule of its own: a process that knew the server before gets no new hold for 3 s.
//
// With a lease of 30 s, renewed after each third, a holder is notified within about 10 s, and never later than 30 s
// after the promotion.
//
// Restarting a server with all its data (appendfsync always), pausing it, and migrating a slot lose nothing and open
// no window. Redisson's fencing tokens restart at a data loss, so tokens are compared among the grants that ended before it, and among
// those that started after it. State without holders (plain permits, a latch's count, a limiter's grants) is not
// checked from the start of a data loss on, for names that were in use.
//
// # Models
//
// [Exact] passes calls to porcupine unchanged: each takes effect at one instant between its start and its end, and
// every read must be explained. That suits histories with a few dozen calls per name, few of them open.
//
// [Check] first reduces the history. It moves an acquisition to its end, and a release to its start or, for a hold
// with a context, to the last observation. Each move only leaves more room for other calls, so the reduced history is
// linearizable if and only if the original is. A test compares the two on random histories. Acquisitions without a
// reply are omitted, and releases without a reply count as done. Reads keep their times and may include whatever was
// in flight.
//
// Hardly any calls overlap after that, so thousands of calls per name are checked in milliseconds. A search that
// exceeds its time limit fails. The models are:
//
//	lock, fair    one owner, any number of times; only once if not reentrant
//	fenced        as lock; no two owners share a token, and tokens never decrease
//	rw            one writer, or readers; the writer may also read, and downgrade
//	semaphore     no more permits than were set; all are back at the end, except those
//	              that killed processes held or were about to release
//	expirable     the same by ID, no ID twice; all are back at the end
//	latch         no waiter returns before the set number of count-downs has started
//	limiter       no interval, and no run of up to twenty, with more certain grants
//	              than the rate allows
//
// Further invariants:
//
//   - If the guarded resource rejects a write for a stale token, its hold is not observed afterwards.
//   - A waiter seen in the queue of a fair lock acquires before all later callers, unless it was unresponsive for
//     15 s, or is in the last quarter of its context's time.
//   - No call takes more than its bound plus 10 s from the end of the last fault that affected it. This includes calls
//     whose process was killed meanwhile.
//   - Without a fault, no unbounded call waits 10 s for something that nobody can be holding.
//   - No process reports leaked goroutines, connections, holds or subscriptions.
//
// The runner checks the servers for leftover subscriptions, connections, keys (other than configured numbers) and
// tickets (other than those of killed processes). The command records of semaphores, latches and limiters outlive
// their clients, and must have a TTL of at most 11 minutes.
//
// # Errors and losses
//
// A missing reply or a lost hold needs one of these explanations:
//
//   - A fault of the servers, the links or the process itself, between 2 s before the call and its end. For a loss,
//     the period starts one lease plus 2 s before the notification. Pausing or killing another process explains
//     nothing.
//   - A [Stall] in that period: the process, the runner or a server got no CPU time.
//   - The process started within those 2 s.
//   - For a reply: the caller's context was done, or the call had a wait limit. The last attempt of a wait has only
//     250 ms for its reply.
//   - For a loss: the lease was fixed and had expired, or the context derives from a lost hold of the same owner.
//
// Several faults are usually active at once, so in practice this checks the quiet end of a run, and runs without
// faults.
package history
