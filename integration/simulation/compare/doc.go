// Package compare plays the same ordinary loads with two versions of holdfast, in fake time, and fails if the second
// version serves a load worse. It prints the figures of both.
//
//	scripts/compare.sh                      the last release, and this tree
//	scripts/compare.sh HEAD~3 HEAD          two commits
//	RUN=fair,30 scripts/compare.sh          the loads whose names match
//
// Without that script, both versions are this tree. That shows whether the comparison raises false alarms.
//
// A load's name has its kind, its number of clients, who has channels, and its calls. 170x2ms means 170 calls a second for each name,
// with holds of 2 ms. 4workers-10ms means four callers in each client that never pause, with holds of 10 ms.
//
// # Method
//
// The calls of a load form groups, which are judged separately: reads and writes, a crowd and a guest, which is one more client, and clients with
// and without channels. Clients are 2 ms away from the server. The seed of a run determines the arrivals and the holds, so both
// versions get the same calls. A run warms up for a second. It then measures for ten seconds or 5,000 calls, whichever comes
// first, but at least until each group has 200 calls. A group is worse if one of these is true:
//
//   - The share of its calls that are served falls by 5 percentage points.
//   - Its grants per second fall by a fifth.
//   - Its median wait doubles, and grows by 20 ms. A call that is refused counts with the time until its refusal.
//
// Even runs with the same seed differ, because holdfast's backoff is random, and simultaneous events have no fixed order.
// So a load that seems worse is played with more seeds, and is judged by the median of each figure. It fails if each of five
// runs is worse, or if the medians stay worse up to 31 runs.
//
// A load passes as soon as its medians aren't worse. Where only some clients have channels, single runs can differ by over
// 20 points. Those loads get at least three runs, but luck can still hide a loss of 10 points. RUNS=15 makes that unlikely.
//
// Shares and medians don't show a caller that starves while others overtake it. Package liveness checks that.
//
// # Accepted prices
//
// prices_test.go lists the losses that the next release accepts, each with its measured figures and its reason. Such a group
// fails only if it is also worse than those figures, by the same three rules. The list is emptied at each release.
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
//	served_test.go    the least that this tree must serve of some loads, whatever the last release did
//	call, driver      how a load calls one version
package compare
