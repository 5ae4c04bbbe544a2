// Package outages tests clients behind links that really drop and delay packets (see package wire). It checks how long
// calls take during an outage, and that delayed commands do no harm afterwards. The tests need Linux and take minutes,
// so they have the build tag "verify". scripts/outages.sh runs them, and accepts flags:
//
//	scripts/outages.sh -run TestLimits
//	scripts/outages.sh -run TestPartitions/sentinel
//	scripts/outages.sh -run TestOutages -trials '^lock: unlock' -times 10 -lasts 40s -lease 30s
//
// A trial is one call that an outage interrupts, and its consequences. For exclusive primitives, contenders on both
// sides of the link compete for a name, and an exclusion check detects a delayed release that admits a second holder.
// Counters are read over the working link.
//
// TestPartitions instead splits a whole Sentinel deployment or cluster, with clients on both sides.
package outages
