package throttle

import (
	"cmp"
	"slices"
	"time"
)

const (
	// maxLatency is the slowest usual reply that leaves a window open. Slower ones come close to the read timeout.
	maxLatency = 500 * time.Millisecond
	// queueTime is how long a paced window lets commands wait in a nearby server. It keeps the server busy through the
	// pauses of a client, and is short compared with the deadline of a request.
	queueTime = 20 * time.Millisecond
	// roundTime is the least length of a round.
	roundTime = 100 * time.Millisecond
	// calmTime is how long after the last sign of an overload it counts as over.
	calmTime = time.Second
	// farTime is how long the limit must have been one before a window of a fleet accepts a far distance. A link that has
	// become steadily that slow is then served again. One whose round trip keeps varying may not be.
	farTime = 7 * time.Second
	// fewInFlight is a load that is too small to be the cause of a queue in the server.
	fewInFlight = 8
)

// windowMode is how a window chooses its limit.
type windowMode uint8

const (
	// open has the limit MaxInFlight. A load that the server keeps up with never leaves this mode.
	open windowMode = iota
	// draining lowers the limit after callers have failed, until replies aren't slow.
	draining
	// paced has the limit at which commands wait in the server for about queueTime.
	paced
)

// window is how much new work may be in flight to a server.
//
// The danger is to throttle a healthy server, because a slow reply doesn't say whether the server is busy or far away.
// Three rules prevent that:
//
//   - The window is paced only after callers have missed their deadlines, or replies exceed maxLatency.
//   - It shrinks only if most replies of a round were slow, which one stuck connection doesn't cause.
//   - Latency that stays the same when the load is halved is taken for distance.
//
// The queue of other clients looks like distance too, and clients that each accepted the others' queue would lengthen
// it without end. So a slow round aims below a distance of over four times queueTime, and the distance follows if the
// latency does fall that far. A distance beyond half of the callers' time also needs more evidence.
//
// So does a far distance, which is one beyond a fifth of the callers' time, in a window of a fleet: at twice that latency, a
// call with its release is almost late. No evidence is conclusive, because one client of many can't shorten the queue. So
// in a long overload the fleet's latency still creeps up. Never accepting a far distance would prevent that, but a client
// whose link has become slow would stay throttled.
type window struct {
	hasRateZero bool // its gate has the rate 0, which only a fleet needs

	mode  windowMode
	limit int
	spare time.Duration // by which replies stayed below the target, and that hasn't raised the limit yet
	round round

	pace       float64 // the most replies per second that the server has recently sustained
	queuedPace float64 // the pace at queuedAt

	idle     time.Duration // the latency without a queue; 0 before the first reply
	distance time.Duration // a longer latency that less load didn't shorten, or 0
	slow     sample        // the median reply of the first of the latest rounds that were equally slow, or zero
	slowAt   time.Time     // the end of that round
	failedAt time.Time     // the end of the last round in which callers failed
	tooSlow  time.Duration // the latency that was too much for them
	queuedAt time.Time     // the end of the last round in which commands waited in the server
	// doubtedAt is the end of the last round that had a limit above one, or that refuted a far distance.
	doubtedAt time.Time
}

// load is the state of a window just after a turn has started.
type load struct{ inFlight, limit int }

// sample is the outcome of one turn's command.
type sample struct {
	load
	latency  time.Duration
	budget   time.Duration // that its caller came with
	isMissed bool          // its caller has given up
	timedOut bool
}

// round is the samples of at least roundTime.
type round struct {
	began   time.Time
	samples []sample
	late    int
}

func newWindow(hasRateZero bool) window { return window{hasRateZero: hasRateZero, limit: MaxInFlight} }

// base returns the latency that less load wouldn't shorten.
func (w *window) base() time.Duration { return max(w.idle, w.distance) }

// allowance returns how much longer than base a reply may take. It grows with base, as the jitter of a link does.
func (w *window) allowance() time.Duration { return queueTime + w.base()/8 }

// isPrompt reports whether a reply hardly waited in the server.
func (w *window) isPrompt(latency time.Duration) bool {
	return latency <= max(w.idle+w.allowance()/2, w.base()+w.base()/4)
}

// isSlow reports whether a reply waited in the server for too long.
func (w *window) isSlow(latency time.Duration) bool {
	return !w.isPrompt(latency) && latency > w.target()
}

// target returns the latency that a paced window aims at.
func (w *window) target() time.Duration { return w.base() + w.allowance() }

// isFeasible reports whether a caller with this budget can be served at all.
func (w *window) isFeasible(budget time.Duration) bool {
	return budget > max(w.base(), queueTime)
}

// timeNeeded returns how much time a caller must have left to expect a reply, and then to use it.
func (w *window) timeNeeded() time.Duration {
	if w.mode == open {
		return 0
	}
	return w.target() + w.allowance()
}

// reopen ends the pacing.
func (w *window) reopen() {
	*w = window{hasRateZero: w.hasRateZero, limit: MaxInFlight, idle: w.base(), pace: w.pace}
}

// observe records a sample. Each reply can raise the limit, but only the end of a round lowers it.
func (w *window) observe(now time.Time, s sample) {
	if !s.timedOut {
		w.lowerBase(s)
		w.grow(s)
	}
	r := &w.round
	r.samples = append(r.samples, s)
	if len(r.samples) == 1 {
		r.began = now
	}
	if s.timedOut || s.isMissed && w.isFeasible(s.budget) {
		r.late++
	}
	if now.Sub(r.began) >= roundTime {
		w.endRound(now)
		w.round = round{samples: r.samples[:0]}
	}
}

// lowerBase accounts for a reply that was faster than expected.
func (w *window) lowerBase(s sample) {
	if w.idle == 0 {
		w.idle = queueTime // the first reply includes connecting, and may come from a server that is busy already
	}
	w.idle = min(w.idle, max(s.latency, 1))
	if s.latency < w.distance/2 {
		w.distance = 0
	}
}

// grow raises the limit for a reply. A round trip raises it by the share of the target that the replies left unused,
// and at least by one. Where that is safe, a round trip of prompt replies doubles it.
func (w *window) grow(s sample) {
	target := w.target()
	switch {
	case s.limit > w.limit: // it started before the limit fell
	case w.limit >= min(2*s.inFlight, MaxInFlight), w.isSlow(s.latency):
	case w.isPrompt(s.latency) && w.mayDouble():
		w.limit++
	default:
		w.spare += max(target-s.latency, target/time.Duration(w.limit))
		if w.spare >= target {
			w.spare %= target
			w.limit++
		}
	}
}

// mayDouble reports whether the server is known to sustain more than the limit, or has become much faster since it
// last had a queue. A distant server shows a queue only two round trips later, when the releases have arrived too.
// By then a limit that doubles is four times too high.
func (w *window) mayDouble() bool {
	return float64(w.limit) < w.pace*w.base().Seconds() || w.pace > 2*w.queuedPace
}

// median returns the sample with the median of one of its durations.
func (r *round) median(of func(sample) time.Duration) sample {
	slices.SortFunc(r.samples, func(a, b sample) int { return cmp.Compare(of(a), of(b)) })
	return r.samples[(len(r.samples)-1)/2]
}

// recordFailure records a round in which a quarter of the callers were late, while a usual reply takes half the time of a
// usual caller.
func (w *window) recordFailure(now time.Time, latency, budget time.Duration) {
	tooSlow := min(max(budget/2, queueTime), maxLatency)
	if 4*w.round.late >= len(w.round.samples) && latency > tooSlow {
		w.tooSlow, w.failedAt = tooSlow, now
	}
}

// isFailing reports whether a recent round has failed at such a latency. That verdict stands for calmTime, because a round
// may have only two samples.
func (w *window) isFailing(now time.Time, latency time.Duration) bool {
	return now.Sub(w.failedAt) < calmTime && latency > w.tooSlow
}

func (w *window) endRound(now time.Time) {
	usual := w.round.median(func(s sample) time.Duration { return s.latency })
	budget := w.round.median(func(s sample) time.Duration { return s.budget }).budget
	w.recordFailure(now, usual.latency, budget)
	isFailing, isSlow := w.isFailing(now, usual.latency), w.isSlow(usual.latency)
	isQueued := isFailing || !w.isPrompt(usual.latency)
	w.learnFrom(usual)
	if isQueued {
		w.queuedAt, w.queuedPace = now, w.pace
		w.pace -= w.pace / 8 // only a busy server shows that it has become slower
	}
	w.recordDoubt(now, usual, budget, isSlow)
	mayBeDistance := !w.isFar(usual.latency, budget) || now.Sub(w.doubtedAt) > farTime
	isDoubtful := isFailing || w.mode == paced && usual.latency > budget/2
	switch {
	case !isFailing && w.mode == open && (!isSlow || usual.latency <= maxLatency):
		const rounds = 16 // that it takes to follow a longer round trip, so that an overload isn't mistaken for one
		w.idle += (usual.latency - w.idle) / rounds
	case !isFailing && w.wasFalseAlarm(usual):
		w.mode, w.limit, w.slow, w.failedAt = open, MaxInFlight, sample{}, time.Time{}
	case mayBeDistance && w.showsDistance(now, usual, isDoubtful):
		w.distance, w.slow, w.failedAt = usual.latency, sample{}, time.Time{}
	case !isFailing && !isSlow:
		w.mode = paced
		if w.isPrompt(usual.latency) { // a distance near the target makes only some rounds slow
			w.slow = sample{}
		}
	case isFailing:
		w.distance = 0
		w.shrink(now, usual, queueTime/2) // the server's queue must empty, because idle may include some of it
	default:
		w.shrink(now, usual, max(w.base()*3/4+queueTime, usual.latency/2))
	}
}

// learnFrom updates the pace and the distance from the median reply of a round.
func (w *window) learnFrom(usual sample) {
	if usual.timedOut {
		return
	}
	w.pace = max(w.pace, float64(usual.inFlight)/max(usual.latency, time.Microsecond).Seconds())
	w.distance = min(w.distance, usual.latency)
}

// isFar reports whether a latency needs farTime of evidence to count as distance.
func (w *window) isFar(latency, budget time.Duration) bool {
	return w.hasRateZero && latency > budget/5
}

// recordDoubt records what a round says against a far distance. If replies have become slower still without much
// load from this client, the distance was the queue of others.
func (w *window) recordDoubt(now time.Time, usual sample, budget time.Duration, isSlow bool) {
	if isSlow && usual.inFlight <= fewInFlight && w.isFar(w.distance, budget) {
		w.distance, w.doubtedAt = 0, now
	}
	if usual.limit > 1 {
		w.doubtedAt = now
	}
}

// wasFalseAlarm reports whether replies have become much faster before a lower limit could take effect. The slow ones
// then waited for a stall to end or for a connection. In an overload, each command usually waits longer than the previous one.
//
// The exception is an overload with a backlog in the transport: a throttled client has fewer batches in flight, so its replies
// get faster too. The window then opens by mistake, and shedding begins later. A stricter rule can miss the end of a short
// stall on a long link, and a busy client of a healthy server then fails most calls.
func (w *window) wasFalseAlarm(usual sample) bool {
	return w.mode == draining && usual.limit == MaxInFlight && !usual.timedOut && 2*usual.latency < w.slow.latency
}

// showsDistance reports whether less load has left the latency as it was. In doubt, the queues of other clients get
// calmTime to empty.
func (w *window) showsDistance(now time.Time, usual sample, isDoubtful bool) bool {
	switch {
	case !w.isAsSlowAsBefore(usual):
		return false
	case isDoubtful:
		return w.slow.limit == 1 && now.Sub(w.slowAt) > calmTime
	}
	return w.slow.limit == 1 || 2*usual.inFlight <= w.slow.inFlight
}

func (w *window) isAsSlowAsBefore(s sample) bool {
	return !s.timedOut && (s.latency-w.slow.latency).Abs() < w.slow.latency/8
}

// shrink lowers the limit to the load at which s would have had the wanted latency.
func (w *window) shrink(now time.Time, s sample, want time.Duration) {
	if !w.isAsSlowAsBefore(s) || s.limit == 1 && w.slow.limit > 1 {
		w.slow, w.slowAt = s, now
	}
	if w.mode == open {
		w.mode = draining
	}
	w.limit = min(w.limit, max(int(time.Duration(s.inFlight)*want/max(s.latency, want)), 1))
}
