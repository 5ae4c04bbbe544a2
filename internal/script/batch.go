package script

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/redis/go-redis/v9"
)

const (
	// maxUnspaced is how many batches of a class leave without a pause between them.
	maxUnspaced = 2
	// maxBatches is how many batches of a class are in flight. They leave that part of a round trip apart.
	maxBatches = 8
	// maxOverdue is how many batches are in flight when their replies are overdue. If the round trip has grown, the first
	// maxBatches have left in a bunch, and may still be connecting. The callers behind them can't wait that long.
	maxOverdue = 2 * maxBatches
	// firstRoundTrip is assumed until a batch has returned.
	firstRoundTrip = 8 * time.Millisecond
	// stuckTime is how long the batches in flight may be overdue before one more leaves, in case their connections are dead.
	stuckTime = 500 * time.Millisecond
	// jamTime is how long a batch may be overdue before admission stops adding to those that wait.
	jamTime = 20 * time.Millisecond
)

// class is the commands that may share a batch.
type class uint8

const (
	plain      class = iota
	replicated       // the batch ends with WAIT
	query            // the batch ends with HELLO
	classCount
)

// batch is the commands that are sent together on one connection. Each caller brings its own. A batch that had to wait
// takes the commands of those behind it along, and its caller sends them all.
type batch struct {
	class class
	// isUrgent means that it takes no further commands, and leaves as soon as there is a connection.
	isUrgent bool
	cmds     []redis.Cmder
	wait     *redis.IntCmd // the WAIT of a replicated batch, once it is sent
	role     role          // what the HELLO of a batch of queries has said

	departure
	queuedAt time.Time
	riders   []*batch      // whose commands it took along
	carrier  *batch        // that took its commands along, or nil
	ready    chan struct{} // closed when it may leave, or when its carrier has returned
}

// departure is when and how a batch left.
type departure struct {
	sentAt time.Time
	// mustConnect means that it needs a new connection, which takes several round trips.
	mustConnect bool
}

// batches is the batches of one server.
type batches struct {
	urgent  []*batch // that wait for a connection
	byClass [classCount]classState
	// size is how many callers may share a batch. It is halved by each timeout: the retries of many clients would
	// otherwise keep a server so busy that every command times out.
	size int
}

// classState is what the batches of one class share.
type classState struct {
	waiting   []*batch // not urgent, in order of age
	inFlight  int
	spaced    int       // how many of those aren't urgent
	sentAt    time.Time // of the last of those
	callers   int       // of the batches in flight
	roundTrip time.Duration
}

func (b *batches) inFlight() (n int) {
	for i := range b.byClass {
		n += b.byClass[i].inFlight
	}
	return n
}

// send blocks until the commands of b have their results, and returns the batch in which they were sent. If that is
// b, send calls exec for it.
func (s *server) send(ctx context.Context, b *batch, exec func(context.Context, *batch)) *batch {
	if s.enqueue(b); b.ready != nil {
		select {
		case <-b.ready:
		case <-s.cfg.Tasks.Done():
			s.onTimer() // all batches of a closed client leave
			<-b.ready
		}
	}
	if b.carrier != nil {
		return b.carrier
	}
	defer s.finish(b) // even if a hook panics
	if len(b.riders) > 0 {
		ctx = context.WithoutCancel(ctx)
		b.cmds = slices.Grow(b.cmds, len(b.riders)+1) // and WAIT
		for _, rider := range b.riders {
			b.cmds = append(b.cmds, rider.cmds...)
		}
	}
	exec(ctx, b)
	return b
}

// enqueue counts b as in flight, or else gives it a ready channel and makes it wait.
func (s *server) enqueue(b *batch) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now, queue := time.Now(), &s.batches.byClass[b.class].waiting
	if b.isUrgent {
		queue = &s.batches.urgent
	}
	if len(*queue) == 0 && s.mayLeaveLocked(now, b) {
		s.batches.start(now, b)
		return
	}
	b.queuedAt, b.ready = now, make(chan struct{})
	*queue = append(*queue, b)
	s.advanceLocked(now)
}

// slots returns how many batches of a class are spread over a round trip.
func (s *server) slots() int { return min(maxBatches, s.pools.total) }

// maxBatchSize returns the size at which the batches in flight have room for all admitted work.
func (s *server) maxBatchSize() int { return maxInFlight / s.slots() }

func (s *server) spacingLocked(c class) time.Duration {
	return cmp.Or(s.batches.byClass[c].roundTrip, firstRoundTrip) / time.Duration(s.slots())
}

// dispatchLocked lets the waiting batches leave that are due: the urgent ones first, and then the oldest.
func (s *server) dispatchLocked(now time.Time) {
	all := &s.batches
	all.urgent = slices.DeleteFunc(all.urgent, func(b *batch) bool {
		mayLeave := s.mayLeaveLocked(now, b)
		if mayLeave {
			all.start(now, b)
		}
		return mayLeave
	})
	for c := s.dueClassLocked(now); c != nil; c = s.dueClassLocked(now) {
		b, n := c.waiting[0], min(len(c.waiting), s.batchSizeLocked(c))
		if b.riders, c.waiting = c.waiting[1:n], c.waiting[n:]; len(c.waiting) == 0 {
			c.waiting = nil // or its array would keep the commands
		}
		all.start(now, b)
	}
}

// batchSizeLocked returns how many callers share the next batch of a class.
func (s *server) batchSizeLocked(c *classState) int {
	switch w := &s.admission.window; {
	case s.isClosed():
		return s.maxBatchSize()
	case w.mode != open: // if one batch took all callers, the server would be idle while that travels
		return min(s.batches.size, max(w.limit, c.callers+len(c.waiting))/s.slots()+1)
	}
	return s.batches.size
}

// dueClassLocked returns the class with the oldest waiting batch that may leave, or nil.
func (s *server) dueClassLocked(now time.Time) (due *classState) {
	for i := range s.batches.byClass {
		c := &s.batches.byClass[i]
		if len(c.waiting) > 0 && (due == nil || c.waiting[0].queuedAt.Before(due.waiting[0].queuedAt)) && s.mayLeaveLocked(now, c.waiting[0]) {
			due = c
		}
	}
	return due
}

// mayLeaveLocked reports whether b is due, and has a connection. If it only has to keep its distance from the previous
// batch, it sets the timer.
func (s *server) mayLeaveLocked(now time.Time, b *batch) bool {
	c := &s.batches.byClass[b.class]
	var pause time.Duration
	switch {
	case s.isClosed():
		return true
	case b.isUrgent, c.spaced < maxUnspaced:
	case c.spaced >= maxBatches && s.admission.window.mode == open && s.batches.inFlight() < maxOverdue:
		pause = c.roundTrip + jamTime
	case c.spaced >= maxBatches:
		pause = c.roundTrip + stuckTime
	case len(c.waiting) < s.batchSizeLocked(c), s.admission.window.mode != open: // a bunch would use up the window
		pause = s.spacingLocked(b.class)
	}
	if dueAt := c.sentAt.Add(pause); now.Before(dueAt) {
		s.advanceAtLocked(now, dueAt)
		return false
	}
	return s.hasConnLocked(b)
}

// isJammedLocked reports whether batches wait because those in flight don't return.
func (s *server) isJammedLocked(now time.Time) bool {
	for c := range classCount {
		if waiting := s.batches.byClass[c].waiting; len(waiting) > 0 && now.Sub(waiting[0].queuedAt) > s.spacingLocked(c)+jamTime {
			return true
		}
	}
	return false
}

// start counts a batch as in flight, and wakes its caller.
func (b *batches) start(now time.Time, sent *batch) {
	c := &b.byClass[sent.class]
	c.inFlight++
	c.callers += len(sent.riders) + 1
	if sent.sentAt = now; !sent.isUrgent {
		c.spaced++
		c.sentAt = now
	}
	if sent.ready != nil {
		close(sent.ready)
	}
}

// finish records that b is no longer in flight, and wakes its riders.
func (s *server) finish(b *batch) {
	s.mu.Lock()
	now, c := time.Now(), &s.batches.byClass[b.class]
	c.callers -= len(b.riders) + 1
	if c.inFlight--; !b.isUrgent {
		c.spaced--
		s.resizeLocked(now, b)
	}
	if b.cmds[0].Err() == nil {
		c.roundTrip = nextRoundTrip(c.roundTrip, now.Sub(b.sentAt))
		s.repliedLocked(now, b.sentAt)
	}
	s.advanceLocked(now)
	s.mu.Unlock()
	for _, rider := range b.riders {
		rider.carrier = b
		close(rider.ready)
	}
}

// resizeLocked adjusts the size of batches to how b has ended. It doubles with each round trip while replies are far
// from the timeout.
func (s *server) resizeLocked(now time.Time, b *batch) {
	size := s.batches.size
	switch err, callers := b.cmds[len(b.cmds)-1].Err(), len(b.riders)+1; {
	case err != nil && isTimeout(mapConnectTimeout(err)):
		size /= 2
	case now.Sub(b.sentAt) < maxLatency:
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
