package load

import (
	"time"

	"github.com/holdfast-go/holdfast/internal/testkit/load"
	"github.com/holdfast-go/holdfast/rlock"
)

var locks = []primitive{
	{name: "plain", target: doing(plainLock), block: holding(plainLock), demand: slicedDemand},
	{name: "spin", target: doing(spinLock), block: holding(spinLock), demand: spinDemand},
	{name: "fenced", target: doing(fencedLock), block: holding(fencedLock), demand: serialDemand(1)},
	{name: "fair", target: doing(fairLock), block: holding(fairLock), demand: serialDemand(2)},
	{name: "read", target: doing(readLock), block: holding(writeLock), demand: readDemand},
	{name: "write", target: doing(writeLock), block: holding(writeLock), demand: serialDemand(2)},
}

func plainLock(p process) locker  { return p[0].Lock("load") }
func spinLock(p process) locker   { return p[0].SpinLock("load", rlock.ExponentialBackoff{}) }
func fencedLock(p process) locker { return p[0].FencedLock("load") }
func fairLock(p process) locker   { return p[0].FairLock("load") }
func readLock(p process) locker   { return p[0].RWLock("load").Read() }
func writeLock(p process) locker  { return p[0].RWLock("load").Write() }

// slicedDemand is for a lock that passes between local callers in memory, and goes back to Redis after each time slice.
func slicedDemand(s scenario) demand {
	work := workAt(s.roundTrip)
	if s.shape == overload && s.roundTrip == referenceTrip {
		return overloaded(work, 1, perSecond(work), 0.8)
	}
	if s.shape != overload && s.clients > 1 && 3*s.roundTrip*time.Duration(s.clients) > load.Timeout {
		return serialDemand(2)(s) // a round of all clients outlasts the deadline, so callers can't share a slice
	}
	slice := min(max(20*s.roundTrip, 10*time.Millisecond), 200*time.Millisecond)
	capacity := perSecond(work) * float64(slice) / float64(slice+3*s.roundTrip)
	if s.shape == overload {
		return overloaded(work, 1, capacity, 0.6)
	}
	return served(work, 1, capacity*utilization(s))
}

// spinDemand is for a lock whose clients don't take turns. Each can count only on the gaps between the others' holds.
func spinDemand(s scenario) demand {
	if s.shape != overload && s.clients > 1 {
		return serialDemand(2)(s)
	}
	d := slicedDemand(s)
	if s.clients > 1 && s.roundTrip == referenceTrip && s.limit == load.Deadline {
		d.window = 3 * time.Second // to average over the random backoff, which is a large part of a deadline
	}
	return d
}

// serialDemand is for a lock that needs some round trips between two holders.
func serialDemand(roundTrips time.Duration) func(scenario) demand {
	return func(s scenario) demand {
		work := workAt(s.roundTrip)
		capacity := perSecond(work + roundTrips*s.roundTrip)
		d := served(work, 1, capacity*utilization(s))
		switch {
		case s.shape == overload && s.roundTrip == referenceTrip:
			d = overloaded(work, 1, capacity, 0.7)
		case s.shape == overload:
			d = overloaded(work, 1, capacity, 0.5)
		}
		d.window = time.Duration(100 / capacity * float64(time.Second)) // the time for 100 holders
		return d
	}
}

// readDemand is for readers, who have no limit: all of them must be served, at any rate.
func readDemand(s scenario) demand {
	rate := 200.0
	if s.roundTrip == referenceTrip {
		rate = 2000
	}
	if s.shape == overload {
		rate *= overloadFactor
	}
	return served(workAt(s.roundTrip), 0, rate)
}

// utilization returns the fraction of a lock's capacity that is offered when there is no overload. It is high
// enough that a queue left by the blip would sustain itself. A distant server leaves less time for queueing.
func utilization(s scenario) float64 {
	if s.roundTrip > 5*time.Millisecond {
		return 0.25
	}
	return 0.6
}
