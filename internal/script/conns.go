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
// handshakes.go has further limits for TLS.

const (
	// maxOpening is how many connections to a server are opened at a time, unless they need a TLS handshake.
	maxOpening = 4
	// maxConns is how many batches in flight stop further connections from being opened, unless the server is silent.
	maxConns = 2 * maxBatches
	// silentTime is how long a server must have left commands without a reply to count as silent. Its connections may then
	// be dead, or it may hang, so one new connection at a time finds out.
	silentTime = 500 * time.Millisecond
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

	opening    [classCount]int // by the class of the batch for which each is opened
	openedAt   time.Time       // when the latest of those began
	growAt     time.Time       // none is opened in the background before then
	handshakes handshakes
	// spillsUntil is how long the pipeline pool is assumed to get no new connection. go-redis then uses the main pool.
	spillsUntil time.Time
	// sentinelCheckAt is the earliest time of the next checkSentinelLocked.
	sentinelCheckAt time.Time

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

func (c *conns) allOpening() int { return c.opening[plain] + c.opening[replicated] + c.opening[query] }

// lookUnreserved is look, without the idle connections that batches are about to take.
func (c *conns) lookUnreserved(node redis.UniversalClient) (poolStates, bool) {
	arriving := [poolCount]int{int(c.arriving[mainPool].Load()), int(c.arriving[pipelinePool].Load())}
	free, ok := c.look(node)
	for id := range free {
		free[id].idle -= arriving[id]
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
	if now.Before(c.spillsUntil) {
		// A batch that spills takes its connection only after go-redis has tried to connect. Keep that connection for it.
		free[mainPool].idle = min(free[mainPool].idle, free[mainPool].open-c.using[mainPool])
	}
	isMainBusy := c.size[pipelinePool] > 0 && free[mainPool].isExhausted()
	s.isMainPoolBusy.Store(isMainBusy)
	piped, hasSingle := route{pool: free.forPipeline()}, maySingle && free[mainPool].idle > 0
	switch {
	case !s.isClosed() && !s.maySpareConnLocked(b, isMainBusy):
		return route{}, false
	case hasSingle && !hasRiders:
		return single, true
	case free[piped.pool].idle > 0, free[piped.pool].isFull, s.isClosed():
		return piped, true
	case free[mainPool].idle > 0 && now.Before(c.spillsUntil) && !c.hasTLS: // go-redis first tries to connect
		return route{pool: mainPool}, true
	case hasSingle, c.using[pipelinePool] > 0, c.using[mainPool] > 0 && (maySingle || piped.pool == mainPool):
		s.openInBackgroundLocked(now, b)
		// If a pipeline connection is in use, wait for it. Sent alone, b would take a connection and leave the others waiting.
		return single, hasSingle && c.using[pipelinePool] == 0
	case maySingle && !hasRiders && s.batches.inFlight() == 0 && !free[mainPool].isFull && !c.hasTLS:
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

// mayOpenLocked reports whether a connection may be opened for b now. If not, it sets the timer. Each class may open one
// connection whatever the others do, because a replicated batch that opens its own also waits for the replicas.
func (s *server) mayOpenLocked(now time.Time, b *batch) bool {
	c, most, patience := &s.conns, maxOpening, connectTimeout
	if c.hasTLS {
		most, patience = 1, connectTimeout+maxRest
	} else if c.silence(now) >= silentTime {
		most = 1
	}
	return s.isExemptLocked(now, b) || s.isDueLocked(now, c.handshakes.restUntil) &&
		(c.opening[b.class] == 0 || c.allOpening() < most || s.isDueLocked(now, c.openedAt.Add(patience)))
}

// isExemptLocked reports whether b, a renewal or another batch of Runner.Batch, gets a new connection whatever the limits
// say. With TLS it first waits for half of its timeout.
func (s *server) isExemptLocked(now time.Time, b *batch) bool {
	return b.mayOpen && (!s.conns.hasTLS || s.isDueLocked(now, b.queuedAt.Add(b.timeout/2)))
}

// openInBackgroundLocked opens a connection for which b waits, if that is allowed.
func (s *server) openInBackgroundLocked(now time.Time, b *batch) {
	c, ofClass := &s.conns, &s.batches.byClass[b.class]
	hasEnough := !b.isUrgent && ofClass.inFlight > 0 && s.batches.inFlight()+c.allOpening() >= maxConns
	switch {
	case s.isExemptLocked(now, b):
	case c.opening[b.class] >= len(ofClass.waiting)+len(s.batches.urgent) && !s.isDueLocked(now, c.openedAt.Add(connectTimeout)),
		hasEnough && !s.isDueLocked(now, c.silentSince.Add(silentTime)),
		!s.isDueLocked(now, c.growAt),
		!s.mayOpenLocked(now, b),
		c.hasTLS && !s.mayAddHandshakeLocked(now, b):
		return
	}
	if s.cfg.Tasks.Go(func() { s.open(b.class, b.timeout) }) {
		b.mayOpen = false
		c.opening[b.class]++
		c.openedAt = now
	}
}

// open makes go-redis open a connection for a class, by sending a command that every user may send.
func (s *server) open(forClass class, timeout time.Duration) {
	began, c := time.Now(), &s.conns
	before, _ := c.look(s.node)
	pool := before.forPipeline()
	var err error
	if before[pool].idle == 0 { // otherwise the command would take that connection from a batch that has just left
		ctx, cancel := s.cfg.attemptContext(context.Background(), timeout)
		defer cancel()
		hello := newCommand(ctx, "hello")
		if exec(ctx, s.client.Pipeline(), []redis.Cmder{hello}); !mayConcernCommand(hello.Err()) {
			err = hello.Err()
		}
	}
	after, _ := c.look(s.node)

	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	c.opened(forClass, began, now, err)
	switch {
	case before[pool].idle > 0, after[pool].idle > 0 && err == nil:
		c.growAt = later(c.growAt, began.Add(time.Millisecond))
	case err != nil && isTimeout(mapConnectTimeout(err)):
		c.growAt = later(c.growAt, began.Add(silentTime))
		s.checkSentinelLocked(now, mapConnectTimeout(err))
	case err != nil, after[pool].open <= before[pool].open: // the server refuses connections, so go-redis has tried the main pool
		c.growAt, c.spillsUntil = now.Add(silentTime), now.Add(silentTime)
	}
	s.dispatchLocked(now)
}

// opened records the end of an attempt to connect.
func (c *conns) opened(forClass class, began, now time.Time, err error) {
	if c.opening[forClass]--; c.hasTLS {
		c.handshakes.ended(now, now.Sub(began), err != nil && !mayConcernCommand(err))
	}
}

// take records that a batch leaves.
func (c *conns) take(b *batch) {
	if b.route.opens {
		c.opening[b.class]++
		c.openedAt = b.sentAt
	} else {
		c.using[b.route.pool]++
		c.arriving[b.route.pool].Add(1)
	}
	if c.silentSince.IsZero() {
		c.silentSince = b.sentAt
	}
}

// arrive records that a batch is about to take its connection. It needs no mutex.
func (c *conns) arrive(b *batch) {
	if !b.route.opens {
		c.arriving[b.route.pool].Add(-1)
	}
}

// release undoes take, after the batch has ended with err.
func (c *conns) release(now time.Time, b *batch, err error) {
	if b.route.opens {
		c.opened(b.class, b.sentAt, now, err)
	} else {
		c.using[b.route.pool]--
	}
}
