package simulation

import (
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"time"
)

// plan is the configuration and the faults that a seed determines.
type plan struct {
	seed uint64
	kind kind

	clients int // processes
	actors  int // goroutines per client
	steps   int // steps per actor

	lease   time.Duration // of holds that are renewed
	timeout time.Duration // of a command
	pace    time.Duration // typical length of holds and pauses
	far     time.Duration // constant extra delay of replies to the first client
	// idle is the idle timeout of connections; 0 means the go-redis default. With real sockets go-redis detects closed
	// connections, but here it would try each one.
	idle time.Duration

	faults []fault
}

// newPlan draws the plan of a seed.
func newPlan(seed uint64, k kind) plan {
	if k.replication != unreplicated {
		return replicatedPlan(seed, k)
	}
	p := planOf(seed, k, all)
	r := rand.New(rand.NewPCG(seed, math.MaxUint64)) // a stream that no client or actor uses
	if k.hasLeases() {
		for range pick(r, 0, 0, 1, 3) {
			// A lease is renewed after a third of its length, and a request is valid for the whole of it.
			p.addFault(r, overtaken, p.lease/3, p.lease)
		}
	}
	if k.queues {
		for range pick(r, 0, 0, 1, 3) {
			p.addFault(r, pick(r, damages...).action(), time.Millisecond, p.pace)
		}
	}
	if k.backlog {
		for range 1 + r.IntN(3) {
			p.addFault(r, atHandoff(pick(r, all...)), time.Millisecond, p.lease)
			p.faults[len(p.faults)-1].nth = 1 + r.IntN(p.steps*p.actors) // while the backlog lasts
		}
	}
	return p
}

// One history in fleetOdds has a fleet, which costs as much as many of the others.
const (
	fleetOdds                   = 25
	smallestFleet, largestFleet = 8, 100
)

// drawFleet may replace the few clients of a plan by a fleet whose clients each take one or two short steps.
func (p *plan) drawFleet() {
	r := rand.New(rand.NewPCG(p.seed, math.MaxUint64-1)) // a stream that no client or actor uses
	if p.kind.polls || p.kind.replication != unreplicated || r.IntN(fleetOdds) != 0 {
		return
	}
	p.clients = pick(r, largestFleet, smallestFleet+r.IntN(largestFleet-smallestFleet), smallestFleet+r.IntN(2*smallestFleet))
	p.actors, p.steps, p.pace = 1, 1+r.IntN(2), min(p.pace, 50*time.Millisecond)
}

// addFault adds a fault at a random command, with a duration between low and high.
func (p *plan) addFault(r *rand.Rand, a action, low, high time.Duration) {
	p.faults = append(p.faults, fault{client: 1 + r.IntN(p.clients), nth: 1 + r.IntN(5*p.steps*p.actors), action: a, lasts: between(r, low, high)})
}

// planOf draws a plan with the given kinds of faults and with duplicate commands.
func planOf(seed uint64, k kind, from []action) plan {
	r := rand.New(rand.NewPCG(seed, 0))
	p := plan{
		seed: seed, kind: k,
		clients: 2 + r.IntN(2), actors: 1 + r.IntN(2), steps: 2 + r.IntN(5),
		lease:   pick(r, time.Second, 5*time.Second, 10*time.Second, 30*time.Second),
		timeout: pick(r, 500*time.Millisecond, 3*time.Second),
		pace:    pick(r, time.Millisecond, 50*time.Millisecond, time.Second, 8*time.Second),
		far:     pick(r, 0, 0, 60*time.Millisecond),
		idle:    100 * time.Millisecond,
	}
	if k.polls { // hundreds of times a second
		p.pace = min(p.pace, 50*time.Millisecond)
	}
	if k.backlog {
		p.actors = 5 + r.IntN(6)
		p.pace = time.Millisecond
	} else {
		p.drawFleet()
	}
	longest := 5 * time.Minute
	if r.IntN(2) == 0 { // roughly the length of the history
		longest = 10 * p.pace * time.Duration(p.steps)
	}
	draw := func(a action) { p.addFault(r, a, time.Millisecond, longest) }
	for range min(len(from), r.IntN(4)) {
		draw(from[r.IntN(len(from))])
	}
	for range 2 * r.IntN(4) { // duplicates are cheap, and most of them have no effect
		draw(again)
		p.faults[len(p.faults)-1].behind = r.IntN(2) * (1 + r.IntN(12))
	}
	return p
}

// hasRetryHook reports whether the clients have a go-redis hook that retries failed commands.
func (p plan) hasRetryHook() bool { return p.seed%3 == 0 }

func pick[T any](r *rand.Rand, from ...T) T { return from[r.IntN(len(from))] }

// between draws a duration from a log-uniform distribution.
func between(r *rand.Rand, low, high time.Duration) time.Duration {
	return time.Duration(float64(low) * math.Pow(float64(high)/float64(low), r.Float64()))
}

func (p plan) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s, %d clients with %d goroutines each, %d steps, lease %v, command timeout %v", p.kind.name, p.clients, p.actors, p.steps, p.lease, p.timeout)
	if p.hasRetryHook() {
		b.WriteString("\n    a hook retries failed commands")
	}
	if p.far > 0 {
		fmt.Fprintf(&b, "\n    replies to client 1 take %v longer", p.far)
	}
	for _, f := range p.faults {
		fmt.Fprintf(&b, "\n    %s", f)
	}
	return b.String()
}
