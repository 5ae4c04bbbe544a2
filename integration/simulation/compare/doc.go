// Package compare plays the same ordinary loads with two versions of holdfast, in fake time, and fails if the second
// version serves a load worse. It prints the figures of both.
//
//	scripts/compare.sh                      the last release, and this tree
//	scripts/compare.sh 63fd9dd5 fa961111    two commits
//	RUN=fair,30 scripts/compare.sh          the loads whose names match
//
// Without that script, both versions are this tree. That shows whether the comparison raises false alarms.
//
// # Method
//
// A load has one or two groups of calls, which are judged separately: reads and writes, or a crowd and one more client.
// Clients are 2 ms away from the server. A run warms up for a second, and then measures for about ten seconds of steady load.
// The seed of a run determines the arrivals and the holds, so both versions get the same calls. Each group has at least 200
// measured calls. A group is worse if one of these is true:
//
//   - The share of its calls that are served falls by 5 percentage points.
//   - Its grants per second fall by a fifth.
//   - Its median wait doubles, and grows by 20 ms. A call that is refused counts with the time until its refusal.
//
// Even runs with the same seed differ, because holdfast's backoff is random, and simultaneous events have no fixed order.
// So a load that seems worse is played with more seeds, and is judged by the median of each figure. It fails if each of five
// runs is worse, or if the medians stay worse up to 31 runs.
//
// # Accepted prices
//
// prices_test.go lists the losses that the next release accepts, each with its figure and its reason. A loss beyond that
// figure still fails. The list applies to one release, and is emptied when the next release is made.
//
// # Files
//
//	loads_test.go     the table of loads
//	load_test.go      what describes a load
//	play_test.go      the generator
//	window_test.go    what a run measures
//	judge_test.go     when a group is worse, and how many runs that takes
//	prices_test.go    the accepted prices
//	compare_test.go   the runs of both versions, and the printed table
//	versions_test.go  the two versions; the script replaces its imports
//	call, driver      how a load calls one version
package compare
