package transport

import (
	"time"

	"github.com/holdfast-go/holdfast/internal/base/task"
)

// route is how a batch gets its connection.
type route struct {
	pool poolID
	// isSingle means that its one command isn't sent as a pipeline.
	isSingle bool
	// borrows means that its pipeline takes a connection of the main pool, although go-redis would open one of its own.
	borrows bool
	// opens means that it needs a new connection.
	opens bool
}

// routeState is what the route of a batch depends on.
type routeState struct {
	// The batch.
	class        class
	isUrgent     bool
	maySingle    bool // it is one command without WAIT, HELLO or ASKING
	hasFollowers bool // other commands wait to go with it

	// The server.
	pools
	free              poolStates     // without the idle connections that other batches are about to take
	using             [poolCount]int // see conns
	inFlight, ofClass int            // batches: all, and those of its class
	isFallingBack     bool           // see conns.fallbackUntil
	isClosed          bool           // the client is
}

// routeChoice is what a batch does now.
type routeChoice struct {
	route route
	// waits means that it stays in the queue. Otherwise it leaves, but a route that opens a connection must still pass the
	// limits of conns.go.
	waits bool
	// grows means that a connection should be opened in the background.
	grows bool
}

// choose returns the route on which the batch gets a connection without waiting, and without taking one that others need.
func (r *routeState) choose() routeChoice {
	free := r.free
	single, piped := route{pool: mainPool, isSingle: true}, route{pool: free.forPipeline()}
	switch {
	case !r.isClosed && !r.maySpareConn():
		return routeChoice{waits: true}
	case r.maySingle && !r.hasFollowers && free[mainPool].idle > 0:
		return routeChoice{route: single}
	case free[piped.pool].idle > 0, free[piped.pool].isFull, r.isClosed:
		return routeChoice{route: piped}
	case free[mainPool].idle > 0 && r.isFallingBack && !r.hasTLS: // go-redis first tries to connect
		return routeChoice{route: route{pool: mainPool}}
	case free[mainPool].idle > 0 && r.using[pipelinePool] == 0:
		return routeChoice{route: route{pool: mainPool, borrows: true}, grows: true}
	case r.using[pipelinePool]+r.using[mainPool] > 0:
		// Wait for the connection that is in use. Sent alone, the batch would take a connection and leave its followers waiting.
		return routeChoice{waits: true, grows: true}
	case r.maySingle && !r.hasFollowers && r.inFlight == 0 && !free[mainPool].isFull && !r.hasTLS:
		single.opens = true // an inline command needs a connection in the main pool
		return routeChoice{route: single}
	}
	piped.opens = true
	return routeChoice{route: piped}
}

// isMainBusy reports whether the application is using all connections of the main pool, and there is another pool.
func (r *routeState) isMainBusy() bool {
	return r.size[pipelinePool] > 0 && r.free[mainPool].isExhausted()
}

// maySpareConn reports whether a connection remains for the other classes if the batch takes one.
func (r *routeState) maySpareConn() bool {
	switch {
	case r.inFlight >= r.total:
		return false
	case r.ofClass == 0:
		return true
	case r.class == replicated && r.ofClass >= r.total-1: // the last one is for releases
		return false
	case r.class == replicated && r.ofClass >= r.size[pipelinePool]-1:
		return !r.isMainBusy()
	}
	return r.isUrgent || r.inFlight < r.size[pipelinePool]-1 || !r.isMainBusy()
}

// requestRouteLocked chooses the route of b, and opens a connection in the background if the choice asks for one. It returns
// false if b must wait, and has then set the timer if only time is missing.
func (s *server) requestRouteLocked(now time.Time, b *batch, hasFollowers bool) (_ route, ok bool) {
	c, maySingle := &s.conns, len(b.cmds) == 1 && b.class != replicated && !b.asksRole && (!b.needsNode || b.isAside)
	if b.isInline { // it fails quickly, and looking at the pools would slow the fast path
		return route{pool: mainPool, isSingle: true}, true
	}
	if s.awaitsReplyLocked(now, b) {
		return route{}, false
	}
	free, ok := c.lookUnreserved(s.node)
	if !ok {
		return route{isSingle: maySingle && !hasFollowers}, true
	}
	state := routeState{
		class: b.class, isUrgent: b.isUrgent, maySingle: maySingle, hasFollowers: hasFollowers,
		pools: c.pools, free: free, using: c.using, inFlight: s.batches.inFlight(), ofClass: s.batches.byClass[b.class].inFlight,
		isFallingBack: now.Before(c.fallbackUntil), isClosed: s.isClosed(),
	}
	s.isMainPoolBusy.Store(state.isMainBusy())
	choice := state.choose()
	if choice.grows {
		s.openInBackgroundLocked(now, b)
	}
	if choice.route.opens {
		if at := s.openAtLocked(now, b); now.Before(at) {
			s.dispatchAtLocked(now, task.Earlier(at, now.Add(lateConnInterval)))
			return route{}, false
		}
	}
	return choice.route, !choice.waits
}
