package transport

import (
	"math/rand/v2"
	"time"
)

// A TLS handshake costs Redis milliseconds, during which it serves nobody. Handshakes make replies slow, and slow replies
// call for more connections, or time out and close them. After one stall, a fleet could keep Redis busy with handshakes
// forever. So a client spreads the handshakes that it makes while Redis is slow.

const (
	// maxHandshakeBackoff is the longest pause after an attempt to connect has failed.
	maxHandshakeBackoff = 3 * time.Second
	// maxGrowthDelay is the longest that a further connection is put off while replies are slow, but arrive.
	maxGrowthDelay = 10 * time.Second
	// promptSlack is by how much a prompt reply may exceed twice the fastest.
	promptSlack = 10 * time.Millisecond
)

// handshakes is when a client with TLS may connect.
type handshakes struct {
	backoffUntil time.Time
	slowAddAt    time.Time     // when a connection may be added although replies are slow; zero until one is wanted
	fastest      time.Duration // of the recent replies
	repliedAt    time.Time
}

// replied records a round trip. The fastest one grows by a millisecond per second, because the next primary may be further away.
func (h *handshakes) replied(now time.Time, roundTrip time.Duration) {
	h.fastest, h.repliedAt = min(h.fastest+now.Sub(h.repliedAt)/1000, roundTrip), now
}

// ended records an attempt to connect. A refused connection costs Redis nothing, and fails too fast to cause a pause.
func (h *handshakes) ended(now time.Time, took time.Duration, hasFailed bool) {
	h.slowAddAt = time.Time{}
	if hasFailed {
		h.backoffUntil = now.Add(rand.N(min(2*took, maxHandshakeBackoff) + 1))
	}
}

// scheduleHandshakeLocked decides and returns when a connection may be opened for b, which can also wait for one that is in
// use. That may be in the past.
func (s *server) scheduleHandshakeLocked(now time.Time, b *batch) time.Time {
	h, c := &s.conns.handshakes, &s.batches.byClass[b.class]
	isPrompt := max(s.conns.silence(now), c.roundTrip) <= 2*h.fastest+promptSlack
	if isPrompt || b.hasShortTimeout || c.inFlight == 0 || len(c.waiting) >= s.maxBatchSize() { // one connection can't carry that many
		h.slowAddAt = time.Time{}
	} else if h.slowAddAt.IsZero() {
		h.slowAddAt = now.Add(rand.N(maxGrowthDelay))
	}
	// A shorter read timeout would have replaced the silent connection by then.
	return earlier(h.slowAddAt, now.Add(connectTimeout-s.conns.silence(now)))
}
