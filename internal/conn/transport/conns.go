package transport

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/conn/timeouts"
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
	// lateConnInterval is how often a batch that may not connect yet looks for an idle connection. A dial goes on after its
	// batch has timed out, and go-redis doesn't tell when it succeeds.
	lateConnInterval = 100 * time.Millisecond
)

// conns is what a server knows about its connections.
type conns struct {
	pools
	using [poolCount]int // by the batches in flight that didn't have to open theirs
	// arriving is how many of those have yet to reach go-redis, which still counts their connections as idle.
	arriving [poolCount]int
	gets     [poolCount]uint32 // poolState.gets when arriving was last updated

	opening  [classCount]int // by the class of the batch for which each is opened
	openedAt time.Time       // when the latest of those began
	// opensBegun and opensEnded count them, for cover.poolsAfter. They need no mutex, and wrap around.
	opensBegun, opensEnded atomic.Uint32
	growAt                 time.Time // none is opened in the background before then
	handshakes             handshakes
	// fallbackUntil is how long the pipeline pool is assumed to get no new connection. go-redis then uses the main pool.
	fallbackUntil time.Time
	// sentinelCheckAt is the earliest time of the next checkSentinelLocked.
	sentinelCheckAt time.Time

	// silentSince is when the server last replied or, if that is later, got its first unanswered batch. It is zero while
	// every batch has had its reply.
	silentSince time.Time
	hasFailed   bool // the latest batch has ended without a reply
}

// silence returns for how long the server has left commands without a reply.
func (c *conns) silence(now time.Time) time.Duration {
	if c.silentSince.IsZero() {
		return 0
	}
	return now.Sub(c.silentSince)
}

func (c *conns) allOpening() int {
	return c.opening[plain] + c.opening[replicated] + c.opening[readOnly]
}

// lookUnreserved is look, without the idle connections that batches are about to take. Hooks run first, so only the pool's
// count shows that a batch has its connection. The application's commands raise that count too, hence the second limit.
func (c *conns) lookUnreserved(node redis.UniversalClient) (poolStates, bool) {
	free, ok := c.look(node)
	mayRace := false
	for id, pool := range free {
		waiting := min(c.arriving[id], c.using[id])
		mayRace = mayRace || waiting > 0 && pool.idle > 0
		c.arriving[id], c.gets[id] = max(min(c.arriving[id]-int(pool.gets-c.gets[id]), waiting), 0), pool.gets
	}
	if mayRace { // go-redis reads the idle connections before the count, and a batch may have taken one in between
		free, ok = c.look(node)
	}
	for id, pool := range free {
		free[id].idle = min(pool.idle-c.arriving[id], pool.open-c.using[id])
	}
	return free, ok
}

// openAtLocked returns when a connection may be opened for b, which has no other. That may be in the past.
func (s *server) openAtLocked(now time.Time, b *batch) time.Time {
	at := s.limitEndsAtLocked(now, b.class)
	if exemptAt, ok := s.exemptAt(b); ok && exemptAt.Before(at) {
		return exemptAt
	}
	return at
}

// limitEndsAtLocked returns when the limits on connecting should be checked again, or the zero time if they allow a
// connection now. Each class may open one connection whatever the others do, because a replicated batch that opens its own
// also waits for the replicas.
func (s *server) limitEndsAtLocked(now time.Time, forClass class) time.Time {
	c, most, timeout := &s.conns, maxOpening, timeouts.Connect
	if c.hasTLS {
		most, timeout = 1, timeouts.Connect+maxHandshakeBackoff
	} else if c.silence(now) >= silentTime {
		most = 1
	}
	isAtLimit := c.opening[forClass] > 0 && c.allOpening() >= most
	return firstAfter(now, c.handshakes.backoffUntil, timeIf(isAtLimit, c.openedAt.Add(timeout)))
}

// exemptAt returns from when b gets a new connection whatever the limits say. Only a renewal or another batch of
// Transport.Batch ever does. With TLS it first waits for half of its timeout.
func (s *server) exemptAt(b *batch) (_ time.Time, ok bool) {
	return timeIf(s.conns.hasTLS, b.queuedAt.Add(b.timeout/2)), b.mayOpen
}

// openInBackgroundLocked opens a connection for which b waits. If that isn't allowed yet, it sets the timer.
func (s *server) openInBackgroundLocked(now time.Time, b *batch) {
	c := &s.conns
	if exemptAt, isExempt := s.exemptAt(b); !isExempt || now.Before(exemptAt) {
		if isExempt {
			s.dispatchAtLocked(now, exemptAt)
		}
		at := s.growAtLocked(now, b)
		if at.IsZero() && c.hasTLS {
			at = s.scheduleHandshakeLocked(now, b)
		}
		if now.Before(at) {
			s.dispatchAtLocked(now, at)
			return
		}
	}
	forClass, timeout := b.class, b.timeout // b may be sent and reused before the goroutine runs
	if s.cfg.Tasks.Go(func() { s.open(forClass, timeout) }) {
		b.mayOpen = false
		c.opening[b.class]++
		c.opensBegun.Add(1)
		c.openedAt = now
	}
}

// growAtLocked is limitEndsAtLocked for a further connection, where b could also wait for one that is in use.
func (s *server) growAtLocked(now time.Time, b *batch) time.Time {
	c, ofClass := &s.conns, &s.batches.byClass[b.class]
	opensEnough := c.opening[b.class] >= len(ofClass.waiting)+len(s.batches.urgent)
	hasEnough := !b.isUrgent && ofClass.inFlight > 0 && s.batches.inFlight()+c.allOpening() >= maxConns
	return firstAfter(now,
		timeIf(opensEnough, c.openedAt.Add(timeouts.Connect)),
		timeIf(hasEnough, c.silentSince.Add(silentTime)),
		c.growAt,
		s.limitEndsAtLocked(now, b.class))
}

// firstAfter returns the first of the times that lies after now, or the zero time.
func firstAfter(now time.Time, times ...time.Time) time.Time {
	if i := slices.IndexFunc(times, now.Before); i >= 0 {
		return times[i]
	}
	return time.Time{}
}

// timeIf returns t if it applies, and otherwise the zero time.
func timeIf(applies bool, t time.Time) time.Time {
	if applies {
		return t
	}
	return time.Time{}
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
		exec(ctx, s.client.Pipeline(), []redis.Cmder{hello})
		if !mayConcernCommand(hello.Err()) {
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
		c.growAt = task.Later(c.growAt, began.Add(time.Millisecond))
	case err != nil && script.IsTimeout(mapConnectTimeout(err)):
		c.growAt = task.Later(c.growAt, began.Add(silentTime))
		s.checkSentinelLocked(now, mapConnectTimeout(err))
	case err != nil, after[pool].open <= before[pool].open: // the server refuses connections, so go-redis has tried the main pool
		c.growAt, c.fallbackUntil = now.Add(silentTime), now.Add(silentTime)
	}
	s.dispatchLocked(now)
}

// opened records the end of an attempt to connect.
func (c *conns) opened(forClass class, began, now time.Time, err error) {
	c.opening[forClass]--
	c.opensEnded.Add(1)
	if c.hasTLS {
		c.handshakes.ended(now, now.Sub(began), err != nil && !mayConcernCommand(err))
	}
}

// take records that a batch leaves.
func (c *conns) take(b *batch) {
	if b.route.opens {
		c.opening[b.class]++
		c.opensBegun.Add(1)
		c.openedAt = b.sentAt
	} else {
		c.using[b.route.pool]++
		c.arriving[b.route.pool]++
	}
	if c.silentSince.IsZero() {
		c.silentSince = b.sentAt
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
