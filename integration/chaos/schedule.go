package main

import (
	"fmt"
	"hash/fnv"
	"io"
	"math/rand/v2"
	"slices"
	"time"
)

// lane is a sequence of faults. Different lanes run concurrently.
type lane string

const (
	links   lane = "links"   // between clients and servers
	orders  lane = "orders"  // an operator's commands to all servers
	servers lane = "servers" // faults of one server
	clients lane = "clients" // the processes
)

var lanes = []lane{links, orders, servers, clients}

// event is one fault of a schedule.
type event struct {
	At   time.Duration // after the start of the work
	For  time.Duration // its duration; 0 if it is instantaneous
	Kind string
	Pick uint64 // random bits from which the fault picks its node, client or slots
}

func (e event) String() string {
	return fmt.Sprintf("%8.3fs %7.3fs  %-16s %016x", e.At.Seconds(), e.For.Seconds(), e.Kind, e.Pick)
}

const (
	firstFault = 300 * time.Millisecond
	quiet      = 5 * time.Second // of work after the last fault, a third of the run at most
)

// plan builds the schedule of a run. It is deterministic: the same arguments give the same faults at the same times.
// Every kind occurs once, in an order that the seed shuffles, before any occurs twice.
func plan(kinds []kind, seed uint64, duration time.Duration) []event {
	end := duration - min(quiet, duration/3)
	var all []event
	for _, l := range lanes {
		h := fnv.New64a()
		_, _ = io.WriteString(h, string(l)) // writing to a hash never fails
		rnd := rand.New(rand.NewPCG(seed, h.Sum64()))
		var deck []kind
		for at := firstFault + upTo(rnd, l.gap()); ; {
			if len(deck) == 0 {
				if deck = ofLane(kinds, l); len(deck) == 0 {
					break
				}
				rnd.Shuffle(len(deck), func(i, j int) { deck[i], deck[j] = deck[j], deck[i] })
			}
			k := deck[0]
			deck = deck[1:]
			e := event{At: at, For: k.least + upTo(rnd, k.most-k.least), Kind: k.name, Pick: rnd.Uint64()}
			if e.At+e.For > end {
				break
			}
			all = append(all, e)
			at += e.For + k.after + upTo(rnd, l.gap())
		}
	}
	slices.SortStableFunc(all, func(a, b event) int { return int(a.At - b.At) })
	return all
}

// gap is the longest pause between two faults of a lane.
func (l lane) gap() time.Duration {
	switch l {
	case servers:
		return 2 * time.Second
	case clients:
		return time.Second
	default:
		return 1500 * time.Millisecond
	}
}

func ofLane(kinds []kind, l lane) (some []kind) {
	for _, k := range kinds {
		if k.lane == l {
			some = append(some, k)
		}
	}
	return some
}

func upTo(rnd *rand.Rand, d time.Duration) time.Duration {
	if d <= 0 {
		return 0
	}
	return time.Duration(rnd.Int64N(int64(d))).Truncate(time.Millisecond)
}
