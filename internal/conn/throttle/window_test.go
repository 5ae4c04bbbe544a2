package throttle

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// windowRun drives a window with one round trip of commands after the other.
type windowRun struct {
	window
	now time.Time
}

// offer sends as many of demand commands as the window allows, for d. Their latency depends on their number.
func (r *windowRun) offer(d time.Duration, demand int, budget time.Duration, latencyOf func(inFlight int) time.Duration) {
	for end := r.now.Add(d); r.now.Before(end); {
		sent := load{inFlight: min(demand, r.limit), limit: r.limit}
		latency := latencyOf(sent.inFlight)
		for range sent.inFlight {
			r.now = r.now.Add(latency / time.Duration(sent.inFlight))
			r.observe(r.now, sample{load: sent, latency: latency, budget: budget, isMissed: latency > budget})
		}
	}
}

func away(d time.Duration) func(int) time.Duration { return func(int) time.Duration { return d } }

func overloaded(inFlight int) time.Duration { return time.Duration(1+inFlight) * time.Millisecond }

const usualBudget = 200 * time.Millisecond

func newWindowRun() *windowRun {
	r := &windowRun{newWindow(false), time.Unix(0, 0)}
	r.offer(time.Second, 1, usualBudget, away(time.Millisecond))
	return r
}

func TestWindowStaysOpenWhileCallersAreServed(t *testing.T) {
	r := newWindowRun()
	r.offer(5*time.Second, 500, usualBudget, away(190*time.Millisecond))
	require.Equal(t, open, r.mode)
}

func TestTinyDeadlinesLeaveTheWindowOpen(t *testing.T) {
	r := newWindowRun()
	r.offer(5*time.Second, 500, 5*time.Millisecond, away(70*time.Millisecond))
	require.Equal(t, open, r.mode)
}

func TestWindowFollowsAnOverloadedServer(t *testing.T) {
	r := newWindowRun()
	r.offer(3*time.Second, MaxInFlight, usualBudget, overloaded)
	for range 600 { // it must not drift
		r.offer(time.Second, MaxInFlight, usualBudget, overloaded)
		require.InDelta(t, queueTime, overloaded(r.limit), float64(queueTime/2))
	}
}

func TestPacedWindowFindsThatTheServerIsOnlyFarAway(t *testing.T) {
	for _, distance := range []time.Duration{70 * time.Millisecond, 150 * time.Millisecond, 700 * time.Millisecond} {
		r := newWindowRun()
		r.offer(3*time.Second, MaxInFlight, usualBudget, overloaded)
		r.offer(16*distance, 300, time.Hour, away(distance))
		require.GreaterOrEqual(t, r.limit, 300, distance)
	}
}

// Nobody has missed a deadline, so the window only tries whether half of the load is faster.
func TestVerySlowRepliesHalveTheWindowOnce(t *testing.T) {
	const distance = 700 * time.Millisecond
	r := newWindowRun()
	for range 10 {
		r.offer(distance/2, 300, time.Hour, away(distance))
		require.GreaterOrEqual(t, r.limit, 150)
	}
	require.GreaterOrEqual(t, r.limit, 300)
}

// Callers fail while their connections are opened to a server that has moved away.
func TestWindowRecoversSoonFromAFalseAlarm(t *testing.T) {
	const distance = 70 * time.Millisecond
	r := newWindowRun()
	r.offer(distance, 300, usualBudget, away(4*distance))
	require.Equal(t, draining, r.mode)
	r.offer(calmTime, 300, usualBudget, away(distance))
	require.GreaterOrEqual(t, r.limit, 300)
}

// overloadedAt returns the latency of a server at a distance that serves one command per millisecond.
func overloadedAt(distance time.Duration) func(int) time.Duration {
	return func(inFlight int) time.Duration { return max(distance, overloaded(inFlight)) }
}

func TestWindowKeepsAnOverloadedServerBusyThatMovesAway(t *testing.T) {
	for distance := 15 * time.Millisecond; distance <= 90*time.Millisecond; distance += time.Millisecond {
		r := newWindowRun()
		r.offer(3*time.Second, MaxInFlight, usualBudget, overloaded)
		r.offer(calmTime, MaxInFlight, usualBudget, overloadedAt(distance))
		for range 100 {
			r.offer(distance, MaxInFlight, usualBudget, overloadedAt(distance))
			require.Greater(t, overloaded(r.limit), distance*4/5, "the server is idle")
			require.Less(t, overloaded(r.limit), usualBudget*3/4, "callers have no time left")
		}
	}
}

func TestWindowForgetsADistanceThatWasTheQueueOfOtherClients(t *testing.T) {
	r := newWindowRun()
	r.offer(3*time.Second, MaxInFlight, usualBudget, overloaded)
	r.offer(5*time.Second, 300, time.Hour, away(400*time.Millisecond))
	r.offer(time.Minute, MaxInFlight, time.Hour, overloaded) // this client has taken their place
	require.Less(t, r.distance, 5*queueTime)
}

func TestPacedWindowOpensSoonForALoadThatItHasNeverSeen(t *testing.T) {
	for _, distance := range []time.Duration{70 * time.Millisecond, 600 * time.Millisecond} {
		r := newWindowRun()
		r.offer(3*time.Second, MaxInFlight, usualBudget, overloaded)
		r.offer(30*distance, 1, time.Hour, away(distance))
		r.offer(11*distance, 300, time.Hour, away(distance))
		require.GreaterOrEqual(t, r.limit, 300, distance)
	}
}

func TestEndOfAStallLeavesTheWindowOpen(t *testing.T) {
	const distance, stall = 150 * time.Millisecond, 800 * time.Millisecond
	r := newWindowRun()
	r.offer(5*time.Second, 50, time.Second, away(distance))
	r.round = round{}
	for range 2 { // the replies arrive within one round
		r.now = r.now.Add(roundTime)
		r.observe(r.now, sample{load: load{50, r.limit}, latency: stall, budget: time.Second})
	}
	for range 2 { // these were sent before the stall's replies arrived
		r.now = r.now.Add(roundTime)
		r.observe(r.now, sample{load: load{200, MaxInFlight}, latency: distance, budget: time.Second})
	}
	require.Equal(t, open, r.mode)
}

// The idle latency follows the fastest reply, so the usual replies of a distant server are somewhat slower.
func TestJitterOfADistantServerDoesNotSlowTheRecovery(t *testing.T) {
	const fastest, usual = 180 * time.Millisecond, 205 * time.Millisecond
	r := newWindowRun()
	r.offer(20*time.Second, 100, 2*time.Second, away(fastest))
	r.offer(3*time.Second, MaxInFlight, 2*time.Second, away(3*time.Second))
	r.offer(10*usual, 60, 2*time.Second, away(usual))
	require.GreaterOrEqual(t, r.limit, 60)
}
