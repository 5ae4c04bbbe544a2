package transport

import (
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/conn/timeouts"
)

// A TLS handshake costs Redis milliseconds, during which it serves nobody. Handshakes make replies slow, and slow replies
// call for more connections, or time out and close them. After one stall, a fleet could keep Redis busy with handshakes
// forever. So a client spreads the handshakes that it makes while Redis is slow.
//
// While replies are slow, a further connection usually waits up to maxGrowthDelay. If a renewal needs the connection, the client
// waits at most half of that renewal's timeout. A client without the stall timeout opens a further connection as soon as its
// latest commands have had no reply for deadConnTime. It does that at most once every 10 s.

const (
	// maxHandshakeBackoff is the longest pause after an attempt to connect has failed.
	maxHandshakeBackoff = 3 * time.Second
	// maxGrowthDelay is the longest that a further connection is put off while replies are slow, but arrive.
	maxGrowthDelay = 10 * time.Second
	// deadConnTime is how long a batch without a reply puts off a further connection.
	deadConnTime = timeouts.Connect + 100*time.Millisecond
	// promptSlack is by how much a prompt reply may exceed twice the fastest.
	promptSlack = 10 * time.Millisecond
)

// handshakes is when a client with TLS may connect.
type handshakes struct {
	backoffUntil time.Time
	slowAddAt    time.Time     // when a connection may be added although replies are slow; zero until one is wanted
	earlyAt      time.Time     // when one was last added before slowAddAt
	fastest      time.Duration // of the recent replies
	repliedAt    time.Time
	settlesAt    time.Time   // see settleAfterStallLocked
	hasSpare     atomic.Bool // openSpare has run
}

// replied records a round trip. The fastest one grows by a millisecond per second, because the next primary may be further away.
// isIdle means that no other batch waits or is in flight.
func (h *handshakes) replied(now time.Time, c *classState, isIdle bool) {
	h.fastest = min(h.fastest+now.Sub(h.repliedAt)/1000, c.roundTrip)
	h.repliedAt = now
	if h.isPrompt(c.latestRoundTrip) && isIdle {
		h.slowAddAt = time.Time{} // or it would have passed when the next stall begins
	}
}

func (h *handshakes) isPrompt(roundTrip time.Duration) bool {
	return roundTrip <= 2*h.fastest+promptSlack
}

// ended records an attempt to connect. A refused connection costs Redis nothing, and fails too fast to cause a pause.
func (h *handshakes) ended(now time.Time, took time.Duration, hasFailed bool) {
	h.slowAddAt = time.Time{}
	if hasFailed {
		h.backoffUntil = now.Add(rand.N(min(2*took, maxHandshakeBackoff) + 1))
	}
}

// openSpare opens a connection of the main pool in the background, once, if a new client with TLS has none. It is first used
// later in a stall than the other connection, so it more often outlasts the stall and saves a handshake. Without it, 300
// clients may not recover from a stall of 2 s.
func (s *server) openSpare() {
	if !s.conns.hasTLS || !s.conns.handshakes.hasSpare.CompareAndSwap(false, true) {
		return
	}
	if free, _ := s.conns.look(s.node); free[mainPool].open > 0 {
		return
	}
	s.cfg.Tasks.Go(func() {
		ctx, cancel := s.cfg.attemptContext(s.cfg.Tasks.Context(), 0)
		defer cancel()
		_ = s.client.Process(ctx, newCommand(ctx, "hello")) // only the connection matters, and it is optional
	})
}

// awaitsReplyLocked reports whether b is a question about a restart that waits until another batch has had a reply, and has
// so freed a connection. In a stall, the question would take the spare connection, or add a handshake. With the stall timeout,
// it costs neither.
func (s *server) awaitsReplyLocked(now time.Time, b *batch) bool {
	if !b.isQuestion || !s.conns.hasTLS || s.cfg.Timeouts.Stall > 0 {
		return false
	}
	hasOthers := s.batches.inFlight() > 0 || s.batches.waiting() > len(s.batches.urgent)
	return hasOthers && s.conns.silence(now) > now.Sub(b.queuedAt)
}

// scheduleHandshakeLocked decides and returns when a connection may be opened for b, which can also wait for one that is in
// use. That may be in the past.
func (s *server) scheduleHandshakeLocked(now time.Time, b *batch) time.Time {
	h, c := &s.conns.handshakes, &s.batches.byClass[b.class]
	// After the first reply that ends a stall, the estimate of the round trip would still look prompt, in every client at once.
	isPrompt := h.isPrompt(max(s.conns.silence(now), c.latestRoundTrip))
	isAlone := c.inFlight == 0 && !s.batches.hasQuestion // the connection of a question comes free too
	switch {
	case now.Before(h.settlesAt) && !b.mayOpen: // a renewal may have little of its lease left
		return h.settlesAt
	case isPrompt, b.hasShortTimeout, isAlone:
		h.slowAddAt = time.Time{}
	case s.waitsOutStallLocked(now): // the end of a batch repeats this decision
		h.slowAddAt = time.Time{}
		return now.Add(s.cfg.Timeouts.Stall)
	case len(c.waiting) >= s.maxBatchSize(): // one connection can't carry that many
		h.slowAddAt = time.Time{}
	case h.slowAddAt.IsZero():
		h.slowAddAt = now.Add(rand.N(maxGrowthDelay))
	}
	// The connection in use may be dead, so another is allowed sooner if a batch has had no reply for deadConnTime. In a
	// storm that is true of every batch, so that happens only once in maxGrowthDelay.
	unanswered := min(s.conns.silence(now), now.Sub(c.sentAt))
	early := task.Later(now.Add(deadConnTime-unanswered), h.earlyAt.Add(maxGrowthDelay))
	if now.Before(h.slowAddAt) && !now.Before(early) {
		h.earlyAt = now
	}
	return task.Earlier(h.slowAddAt, early)
}
