// Package report makes a client's slow waits and long holds visible to other processes, and finds deadlocks in them.
//
// # Reports
//
// While a client holds or waits for anything, its [Reporter] takes a snapshot once per [Interval]. Calls do nothing
// for it but set a flag. If the snapshot has something older than [Slow], one script stores it in a hash that all
// clients share, and returns the reports that this client needs. Safety never depends on a report.
//
// A report has two parts of bounded size, which are read separately. The waits, with the holds that enclose them,
// are all that deadlock detection needs. The other holds are read only to name a blocker.
// The hash has room for a bounded number of each part. Waits that can be part of a cycle displace those that can't.
//
// # Deadlocks
//
// A wait depends on another wait if that one runs inside a hold that blocks it. A reader also depends on what the writers
// of its lock wait for, because they go first. A creation of Ensure is outside the holds of its callers, each of which
// has a wait of its own for the creation's hold.
//
// A cycle in these dependencies is a deadlock if all its parts existed at one moment,
// which reports from different times don't prove. So a client first records when it saw the cycle, and
// confirms it once every participant has shown the same holds and waits in a snapshot that was taken later.
//
// Waits are ordered by when they began, and the last one to join a cycle is its victim. Every client computes that
// from the same values, and waits that begin later don't change it. A writer that only keeps a reader out is the victim
// only if no other wait can be, and no other writer waits. A call of Ensure fails in place of a wait in the creation.
//
// # Two detectors of a hang
//
// Package lock (diagnose.go) sees the waits behind a hold of the same client. It needs no snapshot and no Redis, names both
// lines, and also sees a call that gives up and is repeated. It logs "waiting for another hold" or "waiting for itself?".
//
// This package (slow.go) sees every lock and semaphore, and waits for other clients or for Redis, but only a call that is
// still blocked at a snapshot. It logs "slow wait". Without a logger it waits a little longer than [Stuck], and omits a
// wait that package lock has explained, so that one hang gets one record. A logger gets both.
//
// # Files
//
//	record.go    the stored form of a report
//	snapshot.go  collecting and grouping a client's waits and holds
//	encode.go    choosing what fits into a report
//	calls.go     the waits of primitives that have no list of their own
//	reporter.go  the timer, and when a report is written
//	store.go     writing and reading in Redis, with report.lua and reports.lua
//	room.go      whose waits are stored when many clients report
//	slow.go      the log record of a slow wait; slow_limit.go says which are logged
//	permits.go   which semaphores the client holds permits of
//	graph.go     finding cycles
//	possible.go  cycles that no context proves
//	writers.go   the writers that a reader in a cycle is queued behind
//	detect.go    confirming and breaking deadlocks
package report
