package transport

import (
	"slices"
	"time"

	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/conn/throttle"
)

const (
	// usualBatchSize is about how many commands Redis gets with one read of 16 KB. Each further read of a batch would wait
	// for another slow command of another application.
	usualBatchSize = 60
	// slowBatch is the time of a batch that comes close to the read timeout.
	slowBatch = 500 * time.Millisecond
)

// batches is the batches of one server.
type batches struct {
	urgent      []*batch // that wait for a connection
	byClass     [classCount]classState
	isPaused    [2]bool // for each of the server's gates
	hasQuestion bool    // the question about a restart is in flight
	// size is how many callers may share a batch. It is halved when a large batch times out: the retries of many clients
	// would otherwise keep a server so busy that every command times out.
	size int
}

// classState is what the batches of one class share.
type classState struct {
	waiting         []*batch // not urgent, in order of age
	inFlight        int
	spaced          int           // how many of those aren't urgent
	sentAt          time.Time     // of the last of those
	callers         int           // of the batches in flight
	roundTrip       time.Duration // an estimate, which rises slowly
	latestRoundTrip time.Duration
	distance        time.Duration // an estimate of the round trip without load
	silentSince     time.Time     // the last reply that counts for the class or, if that is later, when inFlight rose above 0
}

func (b *batches) inFlight() (n int) {
	for i := range b.byClass {
		n += b.byClass[i].inFlight
	}
	return n
}

func (b *batches) waiting() int {
	n := len(b.urgent)
	for i := range b.byClass {
		n += len(b.byClass[i].waiting)
	}
	return n
}

// queueOf returns the queue in which a batch waits.
func (b *batches) queueOf(waiting *batch) *[]*batch {
	if waiting.isUrgent {
		return &b.urgent
	}
	return &b.byClass[waiting.class].waiting
}

// await blocks until b is ready. It returns false if b was canceled while it was still in the queue.
func (s *server) await(b *batch) bool {
	if !b.isQueued {
		return true
	}
	if b.canceled != nil {
		select {
		case <-b.ready:
			return true
		case <-b.canceled:
			if s.withdraw(b) {
				return false
			}
		}
	}
	<-b.ready
	return true
}

// withdraw removes b from the queue. It returns false if b has left.
func (s *server) withdraw(b *batch) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	queue := s.batches.queueOf(b)
	i := slices.Index(*queue, b)
	if i >= 0 {
		*queue = slices.Delete(*queue, i, i+1)
		s.dispatchLocked(time.Now())
	}
	return i >= 0
}

// enqueue counts b as in flight, or else makes it wait.
func (s *server) enqueue(b *batch) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	queue := s.batches.queueOf(b)
	b.queuedAt = now
	if s.batches.waiting() == 0 && (b.isUrgent || !now.Before(s.nextBatchAtLocked(now, b.class, false))) {
		route, ok := s.requestRouteLocked(now, b, false)
		if ok {
			s.startLocked(now, b, route)
			s.reloadIfSilentLocked(now)
			return
		}
	}
	b.isQueued = true
	if b.ready == nil {
		b.ready = make(chan struct{}, 1)
	}
	place := len(*queue)
	if place > 0 && b.goesFirst {
		place, b.queuedAt = 0, (*queue)[0].queuedAt // the queue stays in order of age
	}
	*queue = slices.Insert(*queue, place, b)
	s.dispatchLocked(now)
}

// maxBatchSize returns how many callers may share a batch. Small pools need larger batches to carry all new work.
func (s *server) maxBatchSize() int { return max(usualBatchSize, throttle.MaxInFlight/s.conns.total) }

// dispatchLocked lets the waiting batches leave that are due and have a connection: the urgent ones first, and then the
// oldest. It must follow every change.
func (s *server) dispatchLocked(now time.Time) {
	all := &s.batches
	all.urgent = slices.DeleteFunc(all.urgent, func(b *batch) bool {
		route, ok := s.requestRouteLocked(now, b, false)
		if ok {
			s.startLocked(now, b, route)
		}
		return ok
	})
	var isStopped [classCount]bool
	for {
		var next *batch
		for id := range all.byClass {
			if waiting := all.byClass[id].waiting; len(waiting) > 0 && !isStopped[id] && (next == nil || waiting[0].queuedAt.Before(next.queuedAt)) {
				next = waiting[0]
			}
		}
		if next == nil {
			s.pauseGatesLocked(now)
			s.reloadIfSilentLocked(now)
			return
		}
		isStopped[next.class] = !s.dispatchFirstLocked(now, next)
	}
}

// dispatchFirstLocked lets the first waiting batch of a class leave with its followers, if it may.
func (s *server) dispatchFirstLocked(now time.Time, b *batch) bool {
	c := &s.batches.byClass[b.class]
	size, leavesIfFull := s.batchSizeLocked(c)
	n := min(len(c.waiting), size)
	if at := s.nextBatchAtLocked(now, b.class, leavesIfFull && n == size); now.Before(at) {
		s.dispatchAtLocked(now, at)
		return false
	}
	route, ok := s.requestRouteLocked(now, b, n > 1)
	if !ok {
		return false
	}
	if route.isSingle {
		n = 1
	}
	b.followers, c.waiting = c.waiting[1:n], c.waiting[n:]
	if len(c.waiting) == 0 {
		c.waiting = nil // or its array would keep the commands
	}
	s.startLocked(now, b, route)
	return true
}

// batchSizeLocked returns how many callers may share the next batch of a class, and whether a batch of that size leaves
// without a gap. While the gate is throttled, even a full batch is spaced. If all admitted commands left at once,
// the server would be idle while they travel.
func (s *server) batchSizeLocked(c *classState) (size int, leavesIfFull bool) {
	limit, isThrottled := s.Gate(true).Limit()
	switch {
	case s.isClosed():
		return s.maxBatchSize(), true
	case isThrottled:
		return min(s.batches.size, max(limit, c.callers+len(c.waiting))/s.slots()+1), false
	}
	return s.batches.size, true
}

// isBackloggedLocked reports whether a batch of a class has waited for longer than any gap, and so for a connection.
func (s *server) isBackloggedLocked(now time.Time, c class) bool {
	waiting := s.batches.byClass[c].waiting
	return len(waiting) > 0 && now.Sub(waiting[0].queuedAt) > s.spacingLocked(c)+maxOverdueGap
}

// pauseGatesLocked keeps new work from joining a backlog. A backlog of commands whose callers have left would never clear,
// because each needs an undo.
func (s *server) pauseGatesLocked(now time.Time) {
	isBacklogged := s.isBackloggedLocked(now, plain) || s.isBackloggedLocked(now, readOnly)
	for i, gate := range s.gates {
		isBacklogged = isBacklogged || i > 0 && s.isBackloggedLocked(now, replicated)
		if isBacklogged != s.batches.isPaused[i] {
			s.batches.isPaused[i] = isBacklogged
			gate.SetPaused(isBacklogged)
		}
	}
}

// startLocked counts a batch as in flight, and wakes its caller.
func (s *server) startLocked(now time.Time, b *batch, r route) {
	c := &s.batches.byClass[b.class]
	if c.inFlight == 0 {
		c.silentSince = now
	}
	c.inFlight++
	s.batches.hasQuestion = s.batches.hasQuestion || b.isQuestion
	c.callers += len(b.followers) + 1
	b.route, b.sentAt = r, now
	s.conns.take(b)
	s.scheduleWakeupLocked(b)
	if !b.isUrgent {
		c.spaced++
		c.sentAt = now
	}
	if b.isQueued {
		b.ready <- struct{}{}
	}
}

// finish records that b is no longer in flight, and wakes its followers.
func (s *server) finish(b *batch) {
	s.mu.Lock()
	now, c := time.Now(), &s.batches.byClass[b.class]
	c.callers -= len(b.followers) + 1
	c.inFlight--
	s.batches.hasQuestion = s.batches.hasQuestion && !b.isQuestion
	if !b.isUrgent {
		c.spaced--
		s.resizeLocked(now, b)
	}
	err := mapConnectTimeout(b.cmds[0].Err())
	if IsNil(err) { // a read has found no key
		err = nil
	}
	s.conns.release(now, b, err)
	s.recordError(err)
	if !b.hasShortTimeout {
		s.checkSentinelLocked(now, err)
	}
	if err == nil && !b.isAside {
		c.recordRoundTrip(now.Sub(b.sentAt), s.batches.inFlight()+s.batches.waiting()+len(b.followers) == 0)
		s.conns.handshakes.replied(now, c, s.batches.inFlight()+s.batches.waiting() == 0)
		s.settleAfterStallLocked(now, c.latestRoundTrip)
		s.repliedLocked(now, b)
	}
	if err != nil && classify(err) != rejected && !script.IsTimeout(err) {
		s.unservedLocked(now)
	}
	s.conns.hasFailed = err != nil && !IsReply(err)
	if !s.conns.hasFailed {
		c.silentSince = now
		s.batches.byClass[readOnly].silentSince = now // a server that runs writes runs queries too
		s.conns.silentSince = now
		if s.batches.inFlight() == 0 {
			s.conns.silentSince = time.Time{}
		}
	}
	s.dispatchLocked(now)
	s.mu.Unlock()
	for _, follower := range b.followers {
		follower.leader = b
		follower.ready <- struct{}{}
	}
}

// resizeLocked adjusts the size of batches to how b has ended. It doubles with each round trip while replies are far
// from the timeout.
func (s *server) resizeLocked(now time.Time, b *batch) {
	size := s.batches.size
	switch err, callers := b.cmds[len(b.cmds)-1].Err(), len(b.followers)+1; {
	case err != nil && script.IsTimeout(mapConnectTimeout(err)):
		if callers > size/2 {
			size /= 2
		}
	case now.Sub(b.sentAt) < slowBatch:
		size = max(size+1, 2*callers)
	default:
		size = max(size, callers+1)
	}
	s.batches.size = min(max(size, 1), s.maxBatchSize())
}

// isIdle reports whether no batch is in flight.
func (s *server) isIdle() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.batches.inFlight() == 0
}
