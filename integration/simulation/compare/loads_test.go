package compare

import (
	"slices"

	"github.com/holdfast-go/holdfast/integration/simulation/compare/call"
)

var (
	shortHolds  = traffic{rate: 170, hold: 2 * ms} // the name is held for a third of the time
	longHolds   = traffic{rate: 30, hold: 20 * ms} // for 60 %
	unevenHolds = traffic{rate: 60, hold: 6 * ms, uneven: true}
	tenHolders  = traffic{rate: 300, hold: 20 * ms} // ten permits are held for 60 % of the time
	manyReads   = traffic{rate: 200, hold: 2 * ms}
	neverPause  = traffic{workers: 1, hold: 10 * ms}
	backlog     = traffic{workers: 4, hold: 10 * ms}

	shortWait = guest{name: "Wait100ms", wait: 100 * ms, rate: 25}
	tryLock   = guest{name: "TryLock", rate: 50}
	multiLock = guest{name: "multi", kind: call.Multi, wait: usualWait, rate: 10}
)

// mostlyFree has loads without channels that leave their name free for much of the time, and yet depend on how often waiters poll.
var mostlyFree = []load{
	{kind: call.Owner, clients: 3, channels: none, traffic: shortHolds},
	{kind: call.Write, clients: 30, channels: none, traffic: shortHolds},
	{kind: call.Plain, clients: 50, channels: none, traffic: traffic{rate: 150, hold: 2 * ms}, poll: 50 * ms},
	{kind: call.Owner, clients: 3, channels: none, traffic: longHolds},
	{kind: call.Fair, clients: 30, channels: none, traffic: traffic{rate: 100, hold: 2 * ms}},
	{kind: call.Write, clients: 60, channels: none, traffic: manyReads, reads: 90},
}

// besideSilentRivals has loads in which clients with channels must notice the releases of clients that can't announce them.
var besideSilentRivals = []load{
	{kind: call.Write, clients: 3, channels: some, traffic: shortHolds, reads: 50},
	{kind: call.Lease, clients: 10, channels: allButOne, traffic: shortHolds},
	{kind: call.Write, clients: 4, channels: onlyReaders, traffic: shortHolds, reads: 50},
	{kind: call.Write, clients: 4, channels: onlyWriters, traffic: shortHolds, reads: 50},
}

// loads is a selection: every combination would take hours.
var loads = slices.Concat(mostlyFree, besideSilentRivals, []load{
	// One name, with channels.
	{kind: call.Plain, clients: 3, channels: all, traffic: shortHolds},
	{kind: call.Plain, clients: 30, channels: all, traffic: longHolds},
	{kind: call.Lease, clients: 3, channels: all, traffic: shortHolds},
	{kind: call.Lease, clients: 30, channels: all, traffic: unevenHolds},
	{kind: call.Owner, clients: 3, channels: all, traffic: longHolds},
	{kind: call.Owner, clients: 30, channels: all, traffic: shortHolds},
	{kind: call.Fenced, clients: 3, channels: all, traffic: shortHolds},
	{kind: call.Fair, clients: 3, channels: all, traffic: unevenHolds},
	{kind: call.Fair, clients: 30, channels: all, traffic: longHolds},
	{kind: call.Write, clients: 3, channels: all, traffic: shortHolds},
	{kind: call.Write, clients: 30, channels: all, traffic: longHolds},
	{kind: call.Semaphore, clients: 3, channels: all, traffic: shortHolds},
	{kind: call.Expirable, clients: 30, channels: all, traffic: longHolds},
	{kind: call.Expirable, clients: 30, channels: all, traffic: tenHolders, permits: 10},

	// One name, without channels.
	{kind: call.Plain, clients: 3, channels: none, traffic: shortHolds},
	{kind: call.Plain, clients: 30, channels: none, traffic: longHolds},
	{kind: call.Plain, clients: 30, channels: none, traffic: unevenHolds},
	{kind: call.Lease, clients: 3, channels: none, traffic: unevenHolds},
	{kind: call.Lease, clients: 30, channels: none, traffic: shortHolds},
	{kind: call.Fenced, clients: 3, channels: none, traffic: longHolds},
	{kind: call.Fenced, clients: 30, channels: none, traffic: shortHolds},
	{kind: call.Fair, clients: 3, channels: none, traffic: longHolds},
	{kind: call.Write, clients: 3, channels: none, traffic: shortHolds},
	{kind: call.Semaphore, clients: 30, channels: none, traffic: shortHolds},
	{kind: call.Expirable, clients: 3, channels: none, traffic: longHolds},
	{kind: call.Semaphore, clients: 3, channels: none, traffic: tenHolders, permits: 10},
	{kind: call.Expirable, clients: 30, channels: none, traffic: tenHolders, permits: 10},

	// One name, and only some clients have channels.
	{kind: call.Plain, clients: 30, channels: some, traffic: shortHolds},
	{kind: call.Owner, clients: 3, channels: some, traffic: longHolds},
	{kind: call.Fair, clients: 3, channels: some, traffic: unevenHolds},
	{kind: call.Write, clients: 30, channels: some, traffic: longHolds},
	{kind: call.Expirable, clients: 3, channels: some, traffic: shortHolds},

	// Several busy names, which use up a client's budget of polls.
	{kind: call.Plain, clients: 3, channels: all, traffic: longHolds, names: 40},
	{kind: call.Plain, clients: 3, channels: none, traffic: longHolds, names: 40},
	{kind: call.Owner, clients: 30, channels: none, traffic: longHolds, names: 40},
	{kind: call.Lease, clients: 3, channels: some, traffic: longHolds, names: 6},

	// Reads among writes.
	{kind: call.Write, clients: 3, channels: all, traffic: shortHolds, reads: 50},
	{kind: call.Write, clients: 60, channels: all, traffic: manyReads, reads: 80},
	{kind: call.Write, clients: 60, channels: all, traffic: manyReads, reads: 90},
	{kind: call.Write, clients: 3, channels: none, traffic: shortHolds, reads: 50},
	{kind: call.Write, clients: 30, channels: none, traffic: longHolds, reads: 50},
	{kind: call.Write, clients: 60, channels: none, traffic: manyReads, reads: 80},
	{kind: call.Write, clients: 3, channels: some, traffic: shortHolds, reads: 80},

	// What a saturated name grants with and without channels; see docs/waiting.md#without-channels.
	{kind: call.Plain, clients: 3, channels: all, traffic: traffic{workers: 1, hold: 2 * ms}},
	{kind: call.Plain, clients: 3, channels: none, traffic: traffic{workers: 1, hold: 2 * ms}},
	{kind: call.Plain, clients: 3, channels: all, traffic: traffic{workers: 1, hold: 40 * ms}},
	{kind: call.Plain, clients: 3, channels: none, traffic: traffic{workers: 1, hold: 40 * ms}},

	// One more client beside clients that never pause.
	{kind: call.Plain, clients: 3, channels: all, traffic: neverPause, guest: shortWait},
	{kind: call.Lease, clients: 3, channels: all, traffic: backlog, guest: shortWait},
	{kind: call.Owner, clients: 3, channels: all, traffic: backlog, guest: tryLock},
	{kind: call.Lease, clients: 3, channels: all, traffic: neverPause, names: 2, guest: multiLock},
	{kind: call.Plain, clients: 3, channels: none, traffic: neverPause, guest: shortWait},
	{kind: call.Write, clients: 3, channels: none, traffic: backlog, guest: shortWait},
	{kind: call.Plain, clients: 3, channels: none, traffic: neverPause, guest: tryLock},
	{kind: call.Plain, clients: 3, channels: none, traffic: neverPause, names: 2, guest: multiLock},
	{kind: call.Expirable, clients: 30, channels: none, traffic: neverPause, permits: 10, guest: shortWait},
	{kind: call.Plain, clients: 3, channels: allButGuest, traffic: neverPause, guest: shortWait},
	{kind: call.Plain, clients: 3, channels: onlyGuest, traffic: neverPause, guest: shortWait},
})
