package rlock

import (
	"math/rand/v2"
	"time"

	"github.com/holdfast-go/holdfast/internal/sched"
)

// route decides how the callers of a quorumQueue ask for the lock. There are two kinds of round:
//
//   - A vote asks all members at once. It takes one round trip, but processes that vote together split the vote,
//     and the nearest process would always win.
//   - A gated round first waits for one member, the gate, as a caller of that single lock does. It is notified of
//     the release and takes turns with other processes. Only then does it ask the other members.
//
// All processes prefer the same gate, but nothing depends on their agreement. The gate's server may be down, so
// a wait that makes no progress ends with a vote.
type route struct {
	state routeState
	until time.Time // when routeDirect or routeGate ends

	gate        int            // index of the gate among the members; set unless the state is routeProbe
	gateClosed  chan struct{}  // closed when routeDirect begins; nil from then until routeGate does
	leftovers   map[int]string // by member, the holders that were outvoted in the latest vote that was won
	contendedAt time.Time      // when a vote last found a member held by another process
	timeouts    int            // gated rounds that timed out since the last win

	estimate time.Duration // of the round trip to a majority, by the clients
	latency  time.Duration // of a majority in the latest vote; unlike estimate, it excludes servers that are down
	holdTime sched.HoldTime
}

// routeState is the kind of the next round.
type routeState int

const (
	// routeProbe: nothing recent is known, so the next caller votes at once.
	routeProbe routeState = iota
	// routeDirect: no other process is known to wait, so the next caller votes when the local holder has released.
	// After a time slice one round is gated, which lets a process in that waits unnoticed.
	routeDirect
	// routeGate: the next round is gated.
	routeGate
)

const (
	// sliceRoundTrips is the length of a time slice. It is long against the round trip that a gated round adds.
	sliceRoundTrips = 20
	// maxGateWait limits the stall if the gate's server fails, however distant it is.
	maxGateWait = 800 * time.Millisecond
	// contentionMemory is how long all rounds are gated after contendedAt.
	contentionMemory = time.Second
)

func (r *route) roundTrip() time.Duration { return max(r.estimate, r.latency) }

// need returns how much time a caller needs from its turn on. The previous holder's release takes one round trip, a
// gated round two, and one is spare.
func (r *route) need() time.Duration { return r.holdTime.Need(4 * r.roundTrip()) }

// slice returns how long routeDirect lasts.
func (r *route) slice() time.Duration {
	return min(max(sliceRoundTrips*r.roundTrip(), minQuorumBackoff), maxQuorumBackoff)
}

// gateWait returns how long a gated round may wait: long enough for the turns of several other processes, and
// longer after each timeout.
func (r *route) gateWait() time.Duration {
	d := min(max(minQuorumBackoff, 4*r.holdTime.Need(0))<<min(r.timeouts, 5), maxQuorumBackoff)
	return min(max(d, sliceRoundTrips*r.roundTrip()), maxGateWait)
}

// enterGate starts or prolongs routeGate. The jitter separates processes that block each other from different gates.
func (r *route) enterGate(now time.Time) {
	d := r.gateWait()
	r.state, r.until = routeGate, now.Add(d-rand.N(d/4))
	if r.gateClosed == nil {
		r.gateClosed = make(chan struct{})
	}
}

// enterDirect starts a time slice. It recalls the callers at the gate, which would compete with the votes.
func (r *route) enterDirect(now time.Time) {
	r.state, r.until = routeDirect, now.Add(r.slice())
	if r.gateClosed != nil {
		close(r.gateClosed)
		r.gateClosed = nil
	}
}

// advance ends a state whose time has passed.
func (r *route) advance(now time.Time) {
	switch {
	case now.Before(r.until):
	case r.state == routeDirect:
		r.enterGate(now)
	case r.state == routeGate:
		r.state = routeProbe
		r.timeouts++
	}
}

// plan is the next round of the caller that has the turn.
type plan struct {
	gated      bool
	gate       int             // index of the member
	gateClosed <-chan struct{} // ends the wait for the gate early
	until      time.Time       // when to stop waiting for the gate
	nearAt     time.Time       // when the caller's deadline is near; zero if it has none
	wait       time.Duration   // for the other members
	roundTrip  time.Duration
}

func (r *route) plan(deadline sched.Deadline) plan {
	return plan{
		gated:      r.state == routeGate,
		gate:       r.gate,
		gateClosed: r.gateClosed,
		until:      r.until,
		nearAt:     deadline.NearAt(r.need()),
		wait:       r.gateWait(),
		roundTrip:  r.roundTrip(),
	}
}

// vote is the result of a round that asked all members at once.
type vote struct {
	won         bool
	heldLocally bool          // another caller of the queue holds the lock
	latency     time.Duration // of a majority; 0 if none replied
	replies     []memberReply // of the members that were granted or busy, in the order in which gates are preferred
}

type memberReply struct {
	index  int
	busy   bool
	holder string
}

// onVote chooses the gate and the state after a vote.
//
// A holder that was outvoted and is still there is a leftover key. It neither makes a good gate nor competes.
func (r *route) onVote(now time.Time, v vote) {
	r.latency = v.latency
	gate, contended := -1, false
	outvoted := make(map[int]string)
	for _, reply := range v.replies {
		if reply.busy {
			outvoted[reply.index] = reply.holder
		}
		if holder, ok := r.leftovers[reply.index]; ok && reply.busy && holder == reply.holder {
			continue
		}
		contended = contended || reply.busy
		if gate < 0 {
			gate = reply.index
		}
	}
	if v.won {
		r.leftovers, r.timeouts = outvoted, 0
	}
	r.gate = gate
	switch {
	case contended:
		if !v.heldLocally {
			r.contendedAt = now
		}
		r.enterGate(now)
	case !v.won || gate < 0: // servers have failed, which no release will change, or the grants came too late to be listed
		r.state = routeProbe
	case r.state != routeDirect:
		r.enterDirect(now)
	}
}

// gateResult is how a gated round has ended.
type gateResult int

const (
	gateWon    gateResult = iota
	gateLeft              // the caller stopped waiting for the gate
	gateFailed            // the gate returned an error, or no majority followed it
)

// onGate chooses the state after a gated round.
func (r *route) onGate(now time.Time, result gateResult) {
	switch {
	case result == gateLeft:
	case result == gateFailed || r.gate < 0: // a vote may have found no gate since this round began
		r.state = routeProbe
	case now.Sub(r.contendedAt) < contentionMemory:
		r.timeouts = 0
		r.enterGate(now)
	default:
		r.timeouts = 0
		r.enterDirect(now)
	}
}
