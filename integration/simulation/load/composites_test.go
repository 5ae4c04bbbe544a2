package load

import (
	"context"
	"time"

	"github.com/holdfast-go/holdfast/internal/testkit/load"
	"github.com/holdfast-go/holdfast/rlock"
)

var composites = []primitive{
	{name: "multi", target: doing(multiLock), block: holding(multiLock), demand: compositeDemand(2, 0.75)},
	{name: "multi-of-three", target: perRequest(multiOfThree), block: holding(middleMember), demand: compositeDemand(4, 0.8)},
	{name: "quorum", servers: 3, target: perRequest(quorumLock), block: holding(quorumLock), demand: compositeDemand(2, 0.6)},
}

func multiLock(p process) locker { return p[0].MultiLock(p[0].Lock("a"), p[0].Lock("b")) }

func multiOfThree(p process) locker {
	return p[0].MultiLock(p[0].Lock("a"), p[0].Lock("b"), p[0].Lock("c"))
}

// middleMember makes the callers of multiOfThree wait for different members.
func middleMember(p process) locker { return p[0].Lock("b") }

func quorumLock(p process) locker {
	return rlock.Quorum(p[0].Lock("load"), p[1].Lock("load"), p[2].Lock("load"))
}

// perRequest is doing with a new lock value for every request.
func perRequest(lock func(process) locker) func(process, scenario) load.Target {
	return func(p process, s scenario) load.Target {
		return func(ctx context.Context, r load.Request) error { return doing(lock)(p, s)(ctx, r) }
	}
}

// compositeDemand is for a composite lock that needs some round trips between two holders. share of that capacity must
// be served under overload.
func compositeDemand(roundTrips time.Duration, share float64) func(scenario) demand {
	return func(s scenario) demand {
		work := workAt(s.roundTrip)
		capacity := perSecond(work + roundTrips*s.roundTrip)
		d := served(work, 1, capacity/4)
		if s.limit == load.Deadline && capacity < perSecond(load.Timeout/5) { // a few requests in a row exceed the deadline
			d.rate /= 2
		}
		if s.shape == overload {
			d = overloaded(work, 1, capacity, share)
		}
		d.window = time.Duration(100 / capacity * float64(time.Second)) // the time for 100 holders
		return d
	}
}
