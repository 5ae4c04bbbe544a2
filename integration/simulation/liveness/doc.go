// Package liveness checks, over random workloads in fake time, that waiting wastes nothing. It uses only what the
// callers of the public API observe. R is the longest round trip of a workload, and a failed client is one that is
// killed, frozen, or closed without Shutdown.
//
//	idle   No live caller waits while enough has been free for it for longer than 50 ms + 4 R, plus 50 ms + 2 R for
//	       each failed client. idle_test.go has the exemptions.
//	rate   After the last event, at least 0.8 of what an ideal queue in memory serves.
//	share  A client that waits continuously gets at least a quarter of its share.
//
// A table puts each kind of waiter beside each kind of crowd, with and without the permissions for notifications (crowds_test.go).
//
// Further workloads have a new name for each request, on a server of finite speed (names_test.go). Every request is
// served while the server has room, and at least 0.8 of its capacity in an overload; with several clients, in most
// runs. No renewed hold is lost, and every Wait ends in time.
//
// Others have a server that is slow for reasons that shedding doesn't cure (names_slow_test.go). Each is played with the
// default options, and again with shedding off.
//
// A failing workload on one name is shrunk before it is printed. To repeat one:
//
//	make verify PART=liveness SEED=42
package liveness
