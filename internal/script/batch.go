package script

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/throttle"
)

const (
	// maxUnspaced is how many batches of a class leave without a pause between them. Each needs a connection, so with
	// TLS a large fleet would take longer to recover from a stall.
	maxUnspaced, maxUnspacedWithTLS = 4, 2
	// maxBatches is how many batches of a class are spread over a round trip.
	maxBatches = 8
	// usualBatchSize is about how many commands Redis gets with one read of 16 KB. Each further read of a batch would wait
	// for another slow command of another application.
	usualBatchSize = 60
	// firstRoundTrip is assumed until a batch has returned.
	firstRoundTrip = 8 * time.Millisecond
	// While maxBatches are in flight, the pause between further batches is half of the server's silence, within these
	// bounds. A few connections then last through a stall, and few commands are still in the client when it ends.
	minOverduePause, maxOverduePause = 20 * time.Millisecond, 100 * time.Millisecond
	// slowBatch is the time of a batch that comes close to the read timeout.
	slowBatch = 500 * time.Millisecond
)

// class is the commands that may share a batch.
type class uint8

const (
	plain      class = iota
	replicated       // the batch ends with WAIT
	query            // only reads; on a single server the batch ends with HELLO
	classCount
)

// batch is the commands that are sent together on one connection. Each caller brings its own. A batch that had to wait
// takes the commands of those behind it along, and its caller sends them all.
type batch struct {
	class class
	// isUrgent means that it takes no further commands, and leaves as soon as there is a connection.
	isUrgent        bool
	isInline        bool // see Call.Inline
	hasShortTimeout bool // see Runner.WithShortTimeout
	// canceled, unless it is nil, is closed when the caller no longer wants its one command to be sent.
	canceled <-chan struct{}
	// mayOpen means that one connection may be opened for it whatever the limits say. timeout is that of Runner.Batch.
	mayOpen bool
	timeout time.Duration
	cmds    []redis.Cmder
	own     [1]redis.Cmder // the usual array of cmds, which saves an allocation
	wait    *redis.IntCmd  // the WAIT of a replicated batch, once it is sent
	role    role           // what the HELLO of a batch of queries has said

	route            route
	queuedAt, sentAt time.Time
	riders           []*batch      // whose commands it took along
	carrier          *batch        // that took its commands along, or nil
	ready            chan struct{} // closed when it may leave, or when its carrier has returned
}

// batches is the batches of one server.
type batches struct {
	urgent   []*batch // that wait for a connection
	byClass  [classCount]classState
	isJammed [2]bool // for each of the server's gates
	// size is how many callers may share a batch. It is halved when a large batch times out: the retries of many clients
	// would otherwise keep a server so busy that every command times out.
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

func (b *batches) waiting() int {
	n := len(b.urgent)
	for i := range b.byClass {
		n += len(b.byClass[i].waiting)
	}
	return n
}

// send blocks until the commands of b have their results, and returns the batch in which they were sent. If that is
// b, send calls exec for it.
func (s *server) send(ctx context.Context, b *batch, exec func(context.Context, *batch)) *batch {
	if s.enqueue(b); b.ready != nil && !s.await(b) {
		b.cmds[0].SetErr(ctx.Err())
		return b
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
	s.conns.arrive(b)
	exec(ctx, b)
	return b
}

// await blocks until b is ready. It returns false if b was canceled while it was still in the queue.
func (s *server) await(b *batch) bool {
	if b.canceled != nil {
		select {
		case <-b.ready:
		case <-b.canceled:
			if s.withdraw(b) {
				return false
			}
		}
	}
	<-b.ready
	return true
}

// withdraw removes b, which isn't urgent, from the queue. It returns false if b has left.
func (s *server) withdraw(b *batch) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	c := &s.batches.byClass[b.class]
	i := slices.Index(c.waiting, b)
	if i >= 0 {
		c.waiting = slices.Delete(c.waiting, i, i+1)
		s.dispatchLocked(time.Now())
	}
	return i >= 0
}

// enqueue counts b as in flight, or else gives it a ready channel and makes it wait.
func (s *server) enqueue(b *batch) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now, c := time.Now(), &s.batches.byClass[b.class]
	queue := &c.waiting
	if b.isUrgent {
		queue = &s.batches.urgent
	}
	b.queuedAt = now
	if s.batches.waiting() == 0 && (b.isUrgent || !now.Before(c.sentAt.Add(s.pauseLocked(now, b.class, false)))) {
		if route, ok := s.routeLocked(now, b, false); ok {
			s.startLocked(now, b, route)
			return
		}
	}
	b.ready = make(chan struct{})
	*queue = append(*queue, b)
	s.dispatchLocked(now)
}

// slots returns how many batches of a class are spread over a round trip.
func (s *server) slots() int { return min(maxBatches, s.conns.total) }

// maxBatchSize returns how many callers may share a batch. Small pools need larger batches to carry all new work.
func (s *server) maxBatchSize() int { return max(usualBatchSize, throttle.MaxInFlight/s.conns.total) }

func (s *server) spacingLocked(c class) time.Duration {
	return cmp.Or(s.batches.byClass[c].roundTrip, firstRoundTrip) / time.Duration(s.slots())
}

// dispatchLocked lets the waiting batches leave that are due and have a connection: the urgent ones first, and then the
// oldest. It must follow every change.
func (s *server) dispatchLocked(now time.Time) {
	all := &s.batches
	all.urgent = slices.DeleteFunc(all.urgent, func(b *batch) bool {
		route, ok := s.routeLocked(now, b, false)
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
			s.pauseJammedGatesLocked(now)
			return
		}
		isStopped[next.class] = !s.dispatchFirstLocked(now, next)
	}
}

// dispatchFirstLocked lets the first waiting batch of a class leave with its riders, if it may.
func (s *server) dispatchFirstLocked(now time.Time, b *batch) bool {
	c := &s.batches.byClass[b.class]
	size, leavesIfFull := s.batchSizeLocked(c)
	n := min(len(c.waiting), size)
	if !s.isDueLocked(now, c.sentAt.Add(s.pauseLocked(now, b.class, leavesIfFull && n == size))) {
		return false
	}
	route, ok := s.routeLocked(now, b, n > 1)
	if !ok {
		return false
	}
	if route.isSingle {
		n = 1
	}
	if b.riders, c.waiting = c.waiting[1:n], c.waiting[n:]; len(c.waiting) == 0 {
		c.waiting = nil // or its array would keep the commands
	}
	s.startLocked(now, b, route)
	return true
}

// batchSizeLocked returns how many callers may share the next batch of a class, and whether a batch of that size leaves
// without a pause. While the gate is throttled, even a full batch is spaced. If all admitted commands left at once,
// the server would be idle while they travel.
func (s *server) batchSizeLocked(c *classState) (size int, leavesIfFull bool) {
	limit, isThrottled := s.gateFor(true).Limit()
	switch {
	case s.isClosed():
		return s.maxBatchSize(), true
	case isThrottled:
		return min(s.batches.size, max(limit, c.callers+len(c.waiting))/s.slots()+1), false
	}
	return s.batches.size, true
}

// pauseLocked returns how long after the previous batch of a class the next one may leave.
func (s *server) pauseLocked(now time.Time, c class, isFull bool) time.Duration {
	switch spaced := s.batches.byClass[c].spaced; {
	case spaced < maxUnspacedWithTLS, spaced < maxUnspaced && !s.conns.hasTLS, isFull && spaced < maxConns, s.isClosed():
		return 0
	case spaced < maxBatches:
		return s.spacingLocked(c)
	}
	return max(s.spacingLocked(c), min(max(s.conns.silence(now)/2, minOverduePause), maxOverduePause))
}

// isJammedLocked reports whether a batch of a class has waited for longer than any pause, and so for a connection.
func (s *server) isJammedLocked(now time.Time, c class) bool {
	waiting := s.batches.byClass[c].waiting
	return len(waiting) > 0 && now.Sub(waiting[0].queuedAt) > s.spacingLocked(c)+maxOverduePause
}

// pauseJammedGatesLocked keeps new work from joining a jam. A jam of commands whose callers have left would never clear,
// because each needs an undo.
func (s *server) pauseJammedGatesLocked(now time.Time) {
	isJammed := s.isJammedLocked(now, plain) || s.isJammedLocked(now, query)
	for i, gate := range s.gates {
		if isJammed = isJammed || i > 0 && s.isJammedLocked(now, replicated); isJammed != s.batches.isJammed[i] {
			s.batches.isJammed[i] = isJammed
			gate.SetPaused(isJammed)
		}
	}
}

// startLocked counts a batch as in flight, and wakes its caller.
func (s *server) startLocked(now time.Time, b *batch, r route) {
	c := &s.batches.byClass[b.class]
	c.inFlight++
	c.callers += len(b.riders) + 1
	b.route, b.sentAt = r, now
	if s.conns.take(b); !b.isUrgent {
		c.spaced++
		c.sentAt = now
	}
	if b.ready != nil {
		close(b.ready)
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
	err := mapConnectTimeout(b.cmds[0].Err())
	if IsNil(err) { // a read has found no key
		err = nil
	}
	s.conns.release(now, b, err)
	s.recordError(err)
	if !b.hasShortTimeout {
		s.checkSentinelLocked(now, err)
	}
	if err == nil {
		c.roundTrip = nextRoundTrip(c.roundTrip, now.Sub(b.sentAt))
		s.conns.handshakes.replied(now, c.roundTrip)
		s.repliedLocked(now, b.sentAt)
	}
	if err == nil || IsReply(err) {
		if s.conns.silentSince = now; s.batches.inFlight() == 0 {
			s.conns.silentSince = time.Time{}
		}
	}
	s.dispatchLocked(now)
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
