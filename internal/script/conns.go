package script

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"
)

// A new connection takes several round trips, so a batch that opens one is slow, and fails if the server refuses
// connections. So a batch opens a connection only if none of the client's will come free for it. Otherwise the connection
// is opened in the background, and the batch takes whichever is free first.

const (
	// maxOpening is how many connections to a server are opened at a time.
	maxOpening = 4
	// maxConns is how many batches in flight stop further connections from being opened, unless the server is silent.
	maxConns = 2 * maxBatches
	// silentTime is how long a server must have left commands without a reply to count as silent. Its connections may then
	// be dead, or it may hang, so one new connection at a time finds out.
	silentTime = 500 * time.Millisecond
	// staleOpening is how long an attempt to connect keeps others from starting.
	staleOpening = 2 * connectTimeout
)

// route is how a batch gets its connection.
type route struct {
	pool poolID
	// isSingle means that its one command isn't sent as a pipeline.
	isSingle bool
	// opens means that it needs a new connection.
	opens bool
}

// conns is what a server knows about its connections.
type conns struct {
	pools
	using [poolCount]int // by the batches in flight that didn't have to open theirs
	// arriving is how many of those have yet to reach go-redis, which still counts their connections as idle.
	arriving [poolCount]atomic.Int32
	opening  int
	openedAt time.Time // when the latest of those began
	retryAt  time.Time // none is opened in the background before then
	// silentSince is when the server last replied or, if that is later, got its first unanswered batch. It is zero while
	// every batch has had its reply.
	silentSince time.Time
}

// silence returns for how long the server has left commands without a reply.
func (c *conns) silence(now time.Time) time.Duration {
	if c.silentSince.IsZero() {
		return 0
	}
	return now.Sub(c.silentSince)
}

// lookUnreserved is look, without the idle connections that batches are about to take.
func (c *conns) lookUnreserved(node redis.UniversalClient) (poolStates, bool) {
	arriving := [poolCount]int{int(c.arriving[mainPool].Load()), int(c.arriving[pipelinePool].Load())}
	free, ok := c.look(node)
	for id := range free {
		free[id].idle = min(free[id].idle-arriving[id], free[id].open-c.using[id])
	}
	return free, ok
}

// routeLocked returns the route on which b gets a connection without waiting, and without taking one that others need.
// It returns false if there is none yet. hasRiders is whether other commands wait to go with b.
func (s *server) routeLocked(now time.Time, b *batch, hasRiders bool) (_ route, ok bool) {
	c, maySingle := &s.conns, b.class == plain && len(b.cmds) == 1
	single := route{pool: mainPool, isSingle: true}
	if b.isInline { // it fails quickly, and looking at the pools would slow the fast path
		return single, true
	}
	free, ok := c.lookUnreserved(s.node)
	if !ok {
		return route{isSingle: maySingle && !hasRiders}, true
	}
	isMainBusy := c.size[pipelinePool] > 0 && free[mainPool].isExhausted()
	s.isMainPoolBusy.Store(isMainBusy)
	piped := route{pool: free.forPipeline()}
	switch {
	case !s.isClosed() && !s.maySpareConnLocked(b, isMainBusy):
		return route{}, false
	case maySingle && !hasRiders && free[mainPool].idle > 0:
		return single, true
	case free[piped.pool].idle > 0, free[piped.pool].isFull, s.isClosed():
		return piped, true
	}
	hasSingle := maySingle && free[mainPool].idle > 0
	if hasSingle || c.using[pipelinePool] > 0 || c.using[piped.pool] > 0 || maySingle && c.using[mainPool] > 0 {
		s.openInBackgroundLocked(now, b)
		return single, hasSingle && c.using[pipelinePool] == 0 // otherwise it would leave its riders behind, and use up a connection
	}
	if maySingle && !hasRiders && s.batches.inFlight() == 0 && !free[mainPool].isFull {
		single.opens = true // an inline command needs a connection in the main pool
		return single, s.mayOpenLocked(now, b)
	}
	piped.opens = true
	return piped, s.mayOpenLocked(now, b)
}

// maySpareConnLocked reports whether a connection remains for the other classes if b takes one.
func (s *server) maySpareConnLocked(b *batch, isMainBusy bool) bool {
	c, inFlight, ofClass := &s.conns, s.batches.inFlight(), s.batches.byClass[b.class].inFlight
	switch {
	case inFlight >= c.total:
		return false
	case ofClass == 0:
		return true
	case b.class == replicated && ofClass >= c.total-1: // the last one is for releases
		return false
	case b.class == replicated && ofClass >= c.size[pipelinePool]-1:
		return !isMainBusy
	}
	return b.isUrgent || inFlight < c.size[pipelinePool]-1 || !isMainBusy
}

// mayOpenLocked reports whether a connection may be opened for b now. If not, it sets the timer.
func (s *server) mayOpenLocked(now time.Time, b *batch) bool {
	c, most := &s.conns, maxOpening
	if c.silence(now) >= silentTime {
		most = 1
	}
	if b.isUrgent {
		most++
	}
	return c.opening < most || s.isDueLocked(now, c.openedAt.Add(staleOpening))
}

// openInBackgroundLocked opens a connection for which b waits, if that is allowed.
func (s *server) openInBackgroundLocked(now time.Time, b *batch) {
	c := &s.conns
	isFirstOfItsKind := b.isUrgent || s.batches.byClass[b.class].inFlight == 0
	if !isFirstOfItsKind && s.batches.inFlight()+c.opening >= maxConns && !s.isDueLocked(now, c.silentSince.Add(silentTime)) {
		return
	}
	if c.opening < s.batches.waiting() && s.isDueLocked(now, c.retryAt) && s.mayOpenLocked(now, b) && s.cfg.Tasks.Go(s.open) {
		c.opening++
		c.openedAt = now
	}
}

// open makes go-redis open a connection, by sending a command that every user may send.
func (s *server) open() {
	began, pause := time.Now(), time.Duration(0)
	if free, _ := s.conns.look(s.node); free[free.forPipeline()].idle > 0 {
		pause = time.Millisecond // the command would take that connection from a batch that has just left
	} else {
		ctx, cancel := s.cfg.attemptContext(context.Background(), 0)
		defer cancel()
		hello := newCommand(ctx, "hello")
		exec(ctx, s.node.Pipeline(), []redis.Cmder{hello})
		if err := hello.Err(); err != nil && !mayConcernCommand(err) {
			pause = silentTime
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.conns.opening--
	s.conns.retryAt = later(s.conns.retryAt, began.Add(pause))
	s.dispatchLocked(time.Now())
}

// take records that a batch leaves on a route.
func (c *conns) take(now time.Time, r route) {
	if r.opens {
		c.opening++
		c.openedAt = now
	} else {
		c.using[r.pool]++
		c.arriving[r.pool].Add(1)
	}
	if c.silentSince.IsZero() {
		c.silentSince = now
	}
}

// arrive records that a batch is about to take its connection. It needs no mutex.
func (c *conns) arrive(r route) {
	if !r.opens {
		c.arriving[r.pool].Add(-1)
	}
}

// release undoes take.
func (c *conns) release(r route) {
	if r.opens {
		c.opening--
	} else {
		c.using[r.pool]--
	}
}
