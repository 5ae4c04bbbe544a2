// Package throttle limits the new work that a client has in flight to one server, so that an overloaded server keeps
// serving callers in time.
//
// New work is a command that starts something, such as the first attempt to acquire a name. It waits here before it is
// built, so a caller that gives up costs Redis nothing. Renewals, releases and undos don't pass through this package.
//
// Sending less helps only if this fleet's calls make the server slow. But a client sees the same slow replies if the
// cause is another application or the network. So the [Gate] doesn't try to guess better. It bounds the harm of a wrong
// guess with a rate, [Config].Rate:
//
//   - While calls arrive below that rate, the window is open.
//   - Above that rate, turns start at least at that rate, whatever the window says.
//
// Both are subject to the fixed limit, [MaxInFlight], and to [Gate.SetPaused].
//
// # A turn
//
// A [Turn] is the place of one command at a gate.
//
//	state     event                                        next state
//	idle      Gate.Enter, with room and nothing queued     started
//	idle      Gate.Enter, otherwise                        queued
//	queued    there is room, and it is next (queue.go)     started; its owner is woken
//	queued    Turn.Cancel                                  idle
//	started   Turn.Done, or Turn.Cancel                    idle
//
// # The window
//
// The window (window.go) decides at the end of each round of 100 ms, from the round's median reply.
//
//	mode       limit                        event                                             next mode
//	open       MaxInFlight                  callers fail, or replies take over 500 ms         draining
//	draining   falls with each slow round   replies are no longer slow                        paced
//	draining                                replies get much faster before the limit applies  open
//	paced      follows the server's pace    nothing has waited for a second                   open
//	any                                     calls have arrived below the rate for a second    open
//
// # Files
//
//	gate.go      when a turn starts
//	turn.go      what a caller passes in
//	queue.go     which turn is next
//	window.go    the limit under overload
//	bucket.go    rates
//	episode.go   the log and the count of queued turns
//	progress.go  what keeps a queued call from timing out
package throttle
