package script

import (
	"container/list"
	"time"

	"github.com/holdfast-go/holdfast/internal/task"
)

const (
	// shortBudget divides the held work into two lines that alternate. A burst of callers without a deadline then
	// doesn't use up the time of a request, and a flood of requests doesn't starve those callers.
	shortBudget = 2 * time.Second
	// waitShare is the part of its time that a caller waits before it is passed over: one in waitShare.
	waitShare = 10
	// probeInterval is how often a full window admits one more command. Those in flight may be on a dead connection.
	probeInterval = 200 * time.Millisecond
	// coldRoundTrips is about how many round trips a command takes on a new connection, with the handshake.
	coldRoundTrips = 3
	// logPause is how long nothing must have been held back before that is logged again.
	logPause = time.Minute
)

// admission holds new work back while the server has enough of it.
//
// Held work is admitted in order of arrival as long as that serves everybody. In a longer overload the oldest callers
// have no time left, so that order would serve nobody. Once a caller has missed its deadline, those that have waited
// for a part of their time are passed over, and get only what the others can't use.
type admission struct {
	window   window
	inFlight int

	held     int     // turns in the lines
	lines    [2]line // for short budgets, and for long ones
	nextLine int     // index of the line that goes next

	admittedAt time.Time // of the latest turn
	missedAt   time.Time // when a caller last missed its deadline
	fullAt     time.Time // when the window last held work back

	watching   map[*Turn]struct{} // the held turns that have an OnProgress
	progressAt time.Time          // they aren't called before then
}

// line is held turns.
type line struct {
	waiting    list.List // of *Turn
	passedOver list.List // of *Turn; the last one goes first
}

// requestLocked admits or holds a new turn, or updates one that is held.
func (s *server) requestLocked(now time.Time, t *Turn, work Work) {
	a := &s.admission
	a.window.reopenIfCalm(now, a.fullAt)
	hasNewCaller := work.Until.After(t.work.Until)
	if t.work.Add(work); hasNewCaller {
		t.since = now
	}
	if work.Continues || a.held == 0 && a.inFlight < a.window.limit && !s.isJammedLocked(now) {
		a.admit(now, t)
		return
	}
	l := &a.lines[0]
	if t.budget() > shortBudget {
		l = &a.lines[1]
	}
	if t.queue == nil || hasNewCaller && t.queue != &l.waiting {
		a.hold(t, &l.waiting)
	}
	s.admitLocked(now)
}

// admitLocked admits held turns while there is room.
func (s *server) admitLocked(now time.Time) {
	a := &s.admission
	for a.held > 0 && s.hasRoomLocked(now) {
		t := s.nextTurnLocked(now)
		if t == nil {
			return
		}
		a.admit(now, t)
		task.Wake(t.wake)
	}
}

// hasRoomLocked reports whether a held turn may be admitted. If time alone can change that, it sets the timer.
func (s *server) hasRoomLocked(now time.Time) bool {
	a := &s.admission
	switch {
	case s.isClosed(): // the senders finish or fail their work
		return true
	case a.inFlight < a.window.limit:
		return !s.isJammedLocked(now)
	}
	if now.Sub(a.fullAt) > logPause {
		s.cfg.Log.Warn("holdfast: Redis is slower than the calls arrive, so new calls are held back; renewals and releases are not",
			"server", s.pools.addr, "in_flight", a.inFlight)
	}
	a.fullAt = now
	if a.inFlight >= maxInFlight || s.isJammedLocked(now) {
		return false
	}
	probeAt := a.admittedAt.Add(probeInterval)
	if now.Before(probeAt) {
		s.advanceAtLocked(now, probeAt)
		return false
	}
	return true
}

// nextTurnLocked returns the held turn that goes next. It returns nil if none can finish in time, because other
// clients can make better use of the server.
func (s *server) nextTurnLocked(now time.Time) *Turn {
	a := &s.admission
	passesOver := now.Sub(a.missedAt) < calmTime
	for range a.lines {
		l := &a.lines[a.nextLine]
		a.nextLine = (a.nextLine + 1) % len(a.lines)
		for l.waiting.Len() > 0 {
			t := l.waiting.Front().Value.(*Turn)
			if !passesOver || now.Sub(t.since) <= t.budget()/waitShare {
				return t
			}
			a.hold(t, &l.passedOver)
		}
		if l.passedOver.Len() > 0 {
			if t := l.passedOver.Back().Value.(*Turn); a.window.canFinish(t.work.Until.Sub(now)) || a.inFlight == 0 || s.isClosed() {
				return t
			}
		}
	}
	return nil
}

// hold moves t to the end of a queue.
func (a *admission) hold(t *Turn, queue *list.List) {
	if t.queue != nil {
		a.release(t)
	}
	t.queue, t.item = queue, queue.PushBack(t)
	a.held++
	if t.work.OnProgress != nil {
		if a.watching == nil {
			a.watching = make(map[*Turn]struct{})
		}
		a.watching[t] = struct{}{}
	}
}

// release takes t out of its queue.
func (a *admission) release(t *Turn) {
	t.queue.Remove(t.item)
	t.queue, t.item = nil, nil
	a.held--
	delete(a.watching, t)
}

func (a *admission) admit(now time.Time, t *Turn) {
	if t.queue != nil {
		a.release(t)
	}
	a.inFlight++
	a.admittedAt = now
	t.admittedAt, t.load = now, load{inFlight: a.inFlight, limit: a.window.limit}
}

// observeLocked passes the outcome of an admitted command to the window. Only a reply and a timeout say how busy the
// server is. The wait for a batch doesn't count: a smaller window wouldn't shorten it.
func (s *server) observeLocked(now time.Time, t *Turn, reply Reply) {
	err := reply.Err
	if err == nil {
		s.repliedLocked(now, t.admittedAt)
	} else if !isTimeout(err) {
		return
	}
	latency := now.Sub(later(t.admittedAt, reply.departure.sentAt))
	if reply.departure.mustConnect && s.admission.window.mode == open && latency < t.budget() {
		latency /= coldRoundTrips // the first replies of a sudden overload come on new connections too, but miss deadlines
	}
	s.admission.window.observe(now, sample{
		load:       t.load,
		latency:    latency,
		budget:     t.budget(),
		isMissed:   now.After(t.work.Until),
		isShortcut: s.cfg.Replicas.N > 0 && reply.class != replicated,
		timedOut:   err != nil,
	})
}

// endTurnLocked removes a turn that is held or admitted.
func (s *server) endTurnLocked(now time.Time, t *Turn) {
	a := &s.admission
	if !now.Before(t.work.Until) && a.window.isFeasible(t.budget()) {
		a.missedAt = now
	}
	if t.queue != nil {
		a.release(t)
	} else {
		a.inFlight--
	}
	*t = Turn{}
	s.admitLocked(now)
}
