package quorum

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/holdfast-go/holdfast/internal/engine/sched"
)

// route decides how the callers of a quorumQueue ask for the lock. There are two kinds of round:
//
//   - A vote asks all members at once. It takes one round trip, but processes that vote together split the vote,
//     and the nearest process would always win.
//   - A gated round first waits for one member, the gate, as a caller of that single lock does. The gate's
//     queue orders the processes. Only then does it ask the other members.
//
// All processes prefer the same gate, but safety doesn't depend on their agreement. The gate's server may be down, so
// routeGate ends with a vote unless a grant or a check (check.go) prolongs it.
type route struct {
	state routeState
	until time.Time // when routeDirect or routeGate ends

	gate        int            // index of the gate among the members; set unless the state is routeProbe
	gateClosed  chan struct{}  // closed when routeDirect begins; nil from then until routeGate does
	leftovers   map[int]string // by member, the holders that were outvoted in the latest vote that was won, or failed a check
	contendedAt time.Time      // when a vote or a check last found a member held by another process
	lastCheck   gateCheck
	checkAt     time.Time // when the next check is due, in routeGate
	checks      int       // since the last win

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
	// maxCheckInterval and minCheckTimeout together limit the stall if the gate's server fails.
	maxCheckInterval = 700 * time.Millisecond
	minCheckTimeout  = 100 * time.Millisecond
	// checkRoundTrips is twice the most that a check takes.
	checkRoundTrips = 8
	// contentionMemory is how long all rounds are gated after contendedAt.
	contentionMemory = time.Second
)

func (r *route) roundTrip() time.Duration { return max(r.estimate, r.latency) }

// need returns how much time a caller needs from its turn on. The previous holder's release takes one round trip, a
// gated round two, and one is spare.
func (r *route) need() time.Duration { return r.holdTime.Need(4 * r.roundTrip()) }

// turnTime returns the time for a few turns of other processes.
func (r *route) turnTime() time.Duration {
	holds := min(4*r.holdTime.Need(0), maxQuorumBackoff)
	return max(holds, sched.Slice(r.roundTrip()), checkRoundTrips*r.roundTrip())
}

// enterGate starts or prolongs routeGate. Checks become rarer while the wait lasts. The jitter spreads those of a fleet.
func (r *route) enterGate(now time.Time) {
	d := min(r.turnTime()<<min(r.checks, 7), maxCheckInterval)
	r.state = routeGate
	r.checkAt = now.Add(d - rand.N(d/4))
	r.until = r.checkAt.Add(max(checkRoundTrips*r.roundTrip(), minCheckTimeout))
	if r.gateClosed == nil {
		r.gateClosed = make(chan struct{})
	}
}

// enterDirect starts a time slice. It recalls the callers at the gate, which would compete with the votes.
func (r *route) enterDirect(now time.Time) {
	r.state = routeDirect
	r.until = now.Add(sched.Slice(r.roundTrip()))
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
	}
}

// plan is the next round of the caller that has the turn.
type plan struct {
	gated      bool
	gate       int             // index of the member
	gateClosed <-chan struct{} // ends the wait for the gate early
	lastCheck  gateCheck
	checkAt    time.Time     // when to check the gate
	until      time.Time     // when to stop waiting for the gate, unless the check succeeds
	nearAt     time.Time     // when the caller's deadline is near; zero if it has none
	wait       time.Duration // for the other members
	roundTrip  time.Duration
	// hasSuccessor means that another caller of the process can take over the turn. The queue sets it.
	hasSuccessor bool
}

func (r *route) plan(deadline sched.Deadline) plan {
	return plan{
		gated:      r.state == routeGate,
		gate:       r.gate,
		gateClosed: r.gateClosed,
		lastCheck:  r.lastCheck,
		checkAt:    r.checkAt,
		until:      r.until,
		nearAt:     deadline.NearAt(r.need()),
		wait:       r.turnTime(),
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

// usable returns the replies of the members that can be the gate. A holder that was outvoted and is still there is a
// leftover key. It neither makes a good gate nor competes.
func (r *route) usable(replies []memberReply) []memberReply {
	return slices.DeleteFunc(slices.Clone(replies), func(reply memberReply) bool {
		holder, ok := r.leftovers[reply.index]
		return ok && reply.busy && holder == reply.holder
	})
}

// chooseGate makes the first of the usable members the gate.
func (r *route) chooseGate(usable []memberReply) {
	r.gate = -1
	if len(usable) > 0 {
		r.gate = usable[0].index
		r.lastCheck = gateCheck{gate: sighting{r.gate, usable[0].holder}}
	}
}

// onVote chooses the gate and the state after a vote.
func (r *route) onVote(now time.Time, v vote) {
	r.latency = v.latency
	usable := r.usable(v.replies)
	r.chooseGate(usable)
	contended := slices.ContainsFunc(usable, func(reply memberReply) bool { return reply.busy })
	if v.won {
		r.leftovers = make(map[int]string)
		r.checks = 0
		for _, reply := range v.replies {
			if reply.busy {
				r.leftovers[reply.index] = reply.holder
			}
		}
	}
	switch {
	case contended:
		if !v.heldLocally {
			r.contendedAt = now
		}
		r.enterGate(now)
	case !v.won || r.gate < 0: // servers have failed, which no release will change, or the grants came too late to be listed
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

// onGate chooses the state after a gated round. A round that has won chooses the gate again from its replies, so that
// all processes return to the same one after a failure.
func (r *route) onGate(now time.Time, result gateResult, replies []memberReply) {
	switch result {
	case gateLeft:
	case gateFailed:
		r.state = routeProbe
	case gateWon:
		r.chooseGate(r.usable(replies)) // the granted members are usable
		r.checks = 0
		if now.Sub(r.contendedAt) < contentionMemory {
			r.enterGate(now)
		} else {
			r.enterDirect(now)
		}
	}
}

// onCheck records a check that the gate has answered, and reports whether the wait for that gate goes on.
func (r *route) onCheck(now time.Time, check gateCheck, contended bool) bool {
	if r.state != routeGate || r.gate != check.gate.index {
		return false
	}
	if check.leftover {
		if r.leftovers == nil {
			r.leftovers = make(map[int]string)
		}
		r.leftovers[r.gate] = check.gate.holder
		r.state = routeProbe
		return false
	}
	if contended {
		r.contendedAt = now
	}
	r.lastCheck = check
	r.checks++
	r.enterGate(now)
	return true
}
