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

// playRound plays one round in which all replies are like s.
func (r *windowRun) playRound(s sample) {
	r.round = round{}
	for range 2 {
		r.now = r.now.Add(roundTime)
		r.observe(r.now, s)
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
	r.playRound(sample{load: load{50, r.limit}, latency: stall, budget: time.Second})
	// These were sent before the stall's replies arrived.
	r.playRound(sample{load: load{200, MaxInFlight}, latency: distance, budget: time.Second})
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

func TestFasterRepliesReopenTheWindowUnlessItIsFullOfLateCallers(t *testing.T) {
	const faster = 60 * time.Millisecond
	full := load{MaxInFlight, MaxInFlight}
	for name, c := range map[string]struct {
		next sample
		want windowMode
	}{
		"overload":       {sample{load: full, latency: faster, isMissed: true}, draining},
		"served callers": {sample{load: full, latency: faster}, open},
		"prompt replies": {sample{load: full, latency: time.Millisecond, isMissed: true}, open},
		"end of a stall": {sample{load: full, latency: faster / 2, isMissed: true}, open},
		"room left":      {sample{load: load{300, MaxInFlight}, latency: faster, isMissed: true}, open},
	} {
		r := newWindowRun()
		r.playRound(sample{load: full, latency: 150 * time.Millisecond, budget: usualBudget, isMissed: true})
		require.Equal(t, draining, r.mode)
		c.next.budget = usualBudget
		r.playRound(c.next)
		require.Equal(t, c.want, r.mode, name)
	}
}

// newFailedFleetRun returns a window with the rate 0 whose limit has just fallen to one.
func newFailedFleetRun() *windowRun {
	r := newWindowRun()
	r.hasRateZero = true
	r.playRound(sample{load: load{2, MaxInFlight}, latency: usualBudget, budget: usualBudget, isMissed: true})
	return r
}

// Just before farTime is over, other clients of the fleet accept their distance and send more.
func TestFleetAcceptsARiseInLatencyOnlyIfItLasts(t *testing.T) {
	const before, after = 50 * time.Millisecond, 85 * time.Millisecond
	r := newFailedFleetRun()
	r.offer(farTime-time.Second/2, 10, usualBudget, away(before))
	r.offer(calmTime, 10, usualBudget, away(after))
	require.Equal(t, 1, r.limit)
	r.offer(2*calmTime, 10, usualBudget, away(after))
	require.GreaterOrEqual(t, r.limit, 10)
}

func TestPausesBetweenCallsDoNotDelayAFarDistance(t *testing.T) {
	const distance, pause = 85 * time.Millisecond, 700 * time.Millisecond
	r := newFailedFleetRun()
	for end := r.now.Add(farTime + 2*time.Second); r.now.Before(end); r.now = r.now.Add(pause) {
		r.offer(3*distance, 10, usualBudget, away(distance))
	}
	require.Equal(t, distance, r.distance)
}
