package liveness

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/conn/throttle"
)

var streamsFlag = flag.Uint64("streams", 18, "how many workloads with many names to run")

const (
	// recoveryTime is how long after an overload, a stall or a change of the round trip service must be normal.
	recoveryTime = time.Second
	// settlingTime is how long clients may take to notice an overload, and the server to work off its queue.
	settlingTime = 2 * time.Second
	// slowLinkTime is recoveryTime for a client with the rate 0 whose round trip has grown to a fifth of the deadline.
	slowLinkTime = 10 * time.Second
)

// isServed reports whether a request has succeeded in time. Do returns only after the release, so the release counts where
// WithLoadSheddingAbove promises that: in an overload of a nearby server, unless a large fleet has mixed deadlines.
func (h *streamHistory) isServed(v *visit) bool {
	countsRelease := h.load > 1 && max(h.roundTrip, h.newRoundTrip) <= usualDeadline/20 && (h.clients < 50 || len(h.limits) == 1)
	return v.err == nil && (!countsRelease || v.deadline == 0 || v.released-v.arrived <= v.deadline)
}

// settlesLate reports whether the link becomes so slow that a client with the rate 0 needs slowLinkTime to accept it.
func (s *stream) settlesLate() bool {
	return s.load > 1 && s.shedAbove == 0 && s.newRoundTrip >= usualDeadline/5
}

// served returns the times that the served requests took which arrived between from and to.
func (h *streamHistory) served(from, to time.Duration) (times []time.Duration) {
	for _, v := range h.visits {
		if v.arrived >= from && v.arrived < to && h.isServed(v) {
			times = append(times, v.released-v.arrived)
		}
	}
	return times
}

// servedShare returns the served requests as a part of the capacity. It can exceed 1 while their cleanup is outstanding.
func (h *streamHistory) servedShare(from, to time.Duration) float64 {
	return float64(len(h.served(from, to))) / (to - from).Seconds() / h.capacity()
}

// servedShareOfOffered returns the part of the requests between from and to that were served.
func (h *streamHistory) servedShareOfOffered(from, to time.Duration) float64 {
	offered := 0
	for _, v := range h.visits {
		if v.arrived >= from && v.arrived < to {
			offered++
		}
	}
	return float64(len(h.served(from, to))) / float64(max(offered, 1))
}

// usefulShare returns the part of the time between from and to that the server spent on the scripts that successful
// requests need. Each script counts when it ran. Retries, undos and the cleanup of failed requests don't count.
func (h *streamHistory) usefulShare(from, to time.Duration) float64 {
	own, cleanup := h.scripts()
	var useful float64
	for i, v := range h.visits {
		if v.err != nil {
			continue
		}
		for _, at := range []time.Duration{v.returned, v.released}[:int(own)] {
			if at >= from && at < to {
				useful++
			}
		}
		if at, ok := h.cleanedUp[strconv.Itoa(i)]; ok && at >= from && at < to {
			useful += cleanup
		}
	}
	return useful * float64(h.scriptTime) / float64(to-from)
}

func (h *streamHistory) median(from, to time.Duration) time.Duration {
	times := append(h.served(from, to), 0) // so that there is one
	slices.Sort(times)
	return times[len(times)/2]
}

// longestWait returns how long a request with Wait may take; see holdfast.Wait. A semaphore or limiter also waits for
// the reply to a command whose turn came in time. That command may first wait for the reply to an earlier batch.
func (h *streamHistory) longestWait(v *visit) time.Duration {
	const firstAttempt = 500 * ms
	if h.kind.family == locks {
		return firstAttempt
	}
	return firstAttempt + 2*h.replies.slowest(h.start.Add(v.arrived+firstAttempt), h.start.Add(v.returned+settlingTime))
}

// checkVisit checks what holds for a request under any load.
func (h *streamHistory) checkVisit(v *visit) error {
	switch {
	case v.releaseErr != nil:
		return fmt.Errorf("its release failed: %w", v.releaseErr)
	case v.wait > 0 && v.returned-v.arrived > h.longestWait(v):
		return fmt.Errorf("its wait took %v, more than %v", v.returned-v.arrived, h.longestWait(v))
	case errors.Is(v.err, holdfast.ErrNotAcquired):
		return fmt.Errorf("a free name was reported as busy: %w", v.err)
	case v.deadline > 0 && errors.Is(v.err, context.DeadlineExceeded), v.wait > 0 && errors.Is(v.err, holdfast.ErrUnavailable):
		return nil
	}
	return v.err
}

// mustServe reports whether the server had room for v.
func (h *streamHistory) mustServe(v *visit) bool {
	isDisturbed := h.stall > 0 && v.arrived > h.eventAt()-usualDeadline && v.arrived < h.eventAt()+h.stall+recoveryTime
	isOverloaded := h.load > 1 && v.arrived < h.loadEnd()+recoveryTime
	return !isDisturbed && !isOverloaded && (v.deadline == 0 || v.deadline >= usualDeadline)
}

func (h *streamHistory) check() error {
	if err := h.checkRequests(); err != nil {
		return err
	}
	if h.load > 1 {
		return h.checkOverload()
	}
	return nil
}

// checkRequests checks that no hold was lost, and that a request failed only if the server had no room for it.
func (h *streamHistory) checkRequests() error {
	if h.lost != nil {
		return fmt.Errorf("a renewed hold ended: %w", h.lost)
	}
	for _, v := range h.visits {
		if err := h.checkVisit(v); err != nil {
			return fmt.Errorf("the request at %v: %w", v.arrived, err)
		}
		if v.err != nil && h.mustServe(v) {
			return fmt.Errorf("the server had room for the request at %v: %w", v.arrived, v.err)
		}
	}
	return nil
}

// settledAt returns the time from which an overloaded server's capacity must be used.
func (s *stream) settledAt() time.Duration {
	switch {
	case s.settlesLate():
		return s.eventAt() + slowLinkTime
	case s.stall+s.newRoundTrip > 0:
		return s.eventAt() + s.stall + recoveryTime
	default:
		return leadIn + cmp.Or(s.settling, settlingTime)
	}
}

// checkOverload checks that the server's capacity is used. Neither share suffices alone: deferred cleanup inflates
// servedShare, and a server that runs only cleanup has a full usefulShare.
func (h *streamHistory) checkOverload() error {
	from := h.settledAt()
	if share := h.servedShare(from, h.loadEnd()); share < 0.8 {
		return fmt.Errorf("from %v on, %.0f %% of the capacity was served", from, 100*share)
	}
	switch own, cleanup := h.scripts(); {
	case h.load*own <= own+cleanup: // the overload begins only with the cleanup
		from = max(from, leadIn+cleanupDelay+settlingTime)
	case cleanup > 0:
		from = max(from, leadIn+cleanupDelay) // until then a part of the load is missing
	}
	if share := h.usefulShare(from, h.loadEnd()); share < 0.8 {
		return fmt.Errorf("from %v on, %.0f %% of the server's time was useful", from, 100*share)
	}
	return nil
}

func requireStream(t *testing.T, s stream) *streamHistory {
	h := runStream(t, s)
	t.Log(h)
	if err := h.check(); err != nil {
		t.Fatal("VIOLATION:", err)
	}
	return h
}

// requireCapacityInMostRuns requires that s passes checkOverload with at least three of five seeds, beginning with
// s.seed, and that every run passes checkAlways. Shedding reaches its share only in most runs, and even runs with the same
// seed differ, because simultaneous events have no fixed order. A run takes seconds, so seeds that can't change the outcome
// aren't played.
func requireCapacityInMostRuns(t *testing.T, s stream, checkAlways func(*streamHistory) error) {
	t.Helper()
	const seeds, majority = 5, 3
	var passed, missed int
	for ; passed < majority && missed < majority; s.seed++ {
		h := runStream(t, s)
		require.NoError(t, checkAlways(h), "seed %d: %v", s.seed, h)
		if err := h.checkOverload(); err != nil {
			missed++
			t.Logf("seed %d missed: %v\n%v", s.seed, err, h)
		} else {
			passed++
			t.Logf("seed %d passed: %.0f %% of the capacity was served", s.seed, 100*h.servedShare(h.settledAt(), h.loadEnd()))
		}
	}
	if passed < majority {
		t.Fatalf("VIOLATION: the capacity wasn't used with at least %d of %d seeds", missed, seeds)
	}
}

func TestWorkloadsWithManyNames(t *testing.T) {
	first, count := *firstFlag, *streamsFlag
	if *seedFlag != 0 {
		first, count = *seedFlag, 1
	}
	for seed := first; seed < first+count; seed++ {
		t.Run(fmt.Sprint("SEED=", seed), func(t *testing.T) {
			t.Parallel()
			s := drawStream(seed, kindOf(t, seed))
			if isOverloadedFleet := s.load > 1 && s.clients > 1; isOverloadedFleet { // its clients can take each other's queue for distance
				requireCapacityInMostRuns(t, s, (*streamHistory).checkRequests)
			} else {
				requireStream(t, s)
			}
		})
	}
}

// steady returns a stream of locks that a fast server keeps up with.
func steady(t *testing.T, rate float64, roundTrip time.Duration) stream {
	s := stream{kind: kindNamed(t, "plain"), clients: 1, roundTrip: roundTrip, scriptTime: time.Microsecond, length: time.Second, limits: []limit{usualLimit}}
	s.shedAbove = throttle.DefaultRate
	s.load = rate / s.capacity()
	return s
}

func TestLockAndUnlockTakeTwoRoundTripsUnderLoad(t *testing.T) {
	h := requireStream(t, steady(t, 4000, 2*ms))
	t.Log("median:", h.median(leadIn, h.loadEnd()))
	require.LessOrEqual(t, h.median(leadIn, h.loadEnd()), 22*h.roundTrip/10)
}

func TestReplicasNeedFewConnections(t *testing.T) {
	for _, s := range []stream{steady(t, 8000, 2*ms), steady(t, 2500, 5*ms)} {
		s.replicated = true
		require.LessOrEqual(t, requireStream(t, s).connections, 20)
	}
}

func TestHealthyServerThatMovesAwayIsNotThrottled(t *testing.T) {
	for _, limits := range [][]limit{{usualLimit}, mixedLimits, {usualLimit, usualLimit, {deadline: 50 * ms}}} {
		s := steady(t, 4000, ms)
		s.newRoundTrip, s.limits, s.length = 70*ms, limits, 2*time.Second
		requireStream(t, s)
	}
}

// A batch that must connect first takes several round trips, which says nothing about the server's load.
func TestConnectingIsNotTakenForAnOverload(t *testing.T) {
	for _, c := range []struct{ before, after, deadline time.Duration }{
		{ms, 70 * ms, 300 * ms},
		{ms, 200 * ms, time.Second},
		{ms, 300 * ms, time.Second},
		{200 * ms, 200 * ms, 5 * time.Second},
		{550 * ms, 550 * ms, 0},
	} {
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			s := steady(t, 300, c.before)
			s.newRoundTrip, s.limits, s.length = c.after, []limit{{deadline: c.deadline}}, 4*time.Second
			requireStream(t, s)
		})
	}
}

func TestOverloadedServerServesItsCapacity(t *testing.T) {
	for _, clients := range []int{1, 20} {
		s := steady(t, 0, 2*ms)
		s.clients, s.scriptTime, s.load, s.length = clients, slowScript, 2, 4*time.Second
		if clients > 1 { // see stream.shedAbove
			s.shedAbove = 0
		}
		requireStream(t, s)
	}
}

// The overload outlasts the time after which the clients accept each other's queue as distance. In a longer overload,
// 50 clients are served less and less; see docs/benchmarks.md#load-shedding.
func TestFleetUsuallyServesTheFirst22SecondsOfAnOverload(t *testing.T) {
	for _, clients := range []int{20, 50} {
		t.Run(fmt.Sprint(clients), func(t *testing.T) {
			t.Parallel()
			requireCapacityInMostRuns(t, overloadedFleet(t, clients, 22*time.Second), (*streamHistory).checkRequests)
		})
	}
}

// overloadedFleet returns a stream of twice the server's capacity, from clients that shed load at any rate.
func overloadedFleet(t *testing.T, clients int, length time.Duration) stream {
	s := steady(t, 0, 2*ms)
	s.clients = clients
	s.shedAbove = 0
	s.scriptTime = slowScript
	s.load = 2
	s.length = length
	return s
}

// Each client takes the queue of the others for distance. That must not lengthen the queue until commands time out.
func TestFleetWithLongDeadlinesKeepsItsHoldsUnderOverload(t *testing.T) {
	s := steady(t, 0, 2*ms)
	s.clients, s.limits, s.settling, s.shedAbove = 50, []limit{{deadline: 3 * time.Second}}, 7*time.Second, 0
	s.scriptTime, s.load, s.length = slowScript, 2, 12*time.Second
	requireStream(t, s)
}

// The first replies of a sudden overload take half a second, which must not be taken for a slow link.
func TestWaitForPermitsEndsWhileItsCommandIsHeldBack(t *testing.T) {
	s := steady(t, 0, 5*ms)
	s.kind, s.limits = kindNamed(t, "expirable"), mixedLimits
	s.scriptTime, s.load, s.length = slowScript, 3, 5*time.Second
	requireStream(t, s)
}
