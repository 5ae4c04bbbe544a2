package transport

import (
	"context"
	"slices"
	"time"
)

// A read timeout closes its connection. With TLS, a whole fleet then needs handshakes after a stall, which make further replies
// late, and those close further connections. So a client that ends unacknowledged connections, as package dial does, waits
// for a reply until Config.StallTimeout. These have shorter timeouts:
//
//   - Dials, the slot map and the sentinels, because another server may answer.
//   - Renewals, if half of their remaining lease is shorter.
//   - Callers, for whom the server is unavailable once it has been silent for Config.ReadTimeout.

// isStalled reports whether commands are in flight only because of the stall timeout. Replies to queries don't count for
// writes, because queries get their replies while writes are paused.
func (s *server) isStalled() bool {
	if s.cfg.StallTimeout == 0 {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.ContainsFunc(s.batches.byClass[:], func(c classState) bool {
		return c.inFlight > 0 && time.Since(c.silentSince) >= s.cfg.ReadTimeout
	})
}

// waitsOutStallLocked reports whether the server is silent, and a further connection is unlikely to help. A batch that has
// failed before the stall timeout suggests dead connections instead.
func (s *server) waitsOutStallLocked(now time.Time) bool {
	silence := s.conns.silence(now)
	hasFailedEarly := s.conns.hasFailed && silence < s.cfg.StallTimeout
	return s.cfg.StallTimeout > 0 && silence >= silentTime && !hasFailedEarly
}

// settleAfterStallLocked puts off further connections for a moment after a reply that only the stall timeout has waited for.
// The calls that have piled up then use all connections, in every client at once. While such replies keep coming, only
// renewals and other batches of Transport.Batch add a connection; each reply frees one for the other calls.
func (s *server) settleAfterStallLocked(now time.Time, roundTrip time.Duration) {
	if s.cfg.StallTimeout > 0 && roundTrip >= s.cfg.ReadTimeout+s.cfg.Replicas.Timeout {
		s.conns.handshakes.settlesAt = now.Add(silentTime)
	}
}

// limitTimeInQueue returns a channel for batch.canceled that ends a renewal's wait for a connection after its timeout. The
// connections in use may come free only after the lease has expired. The watchdog limits the attempts in flight, so it
// could make none for the next primary.
func (cfg *Config) limitTimeInQueue(timeout time.Duration) (<-chan struct{}, context.CancelFunc) {
	if timeout == 0 || timeout >= cfg.StallTimeout {
		return nil, func() {}
	}
	ctx, cancel := context.WithTimeout(context.Background(), max(timeout, connectTimeout))
	return ctx.Done(), cancel
}

// timeoutAfterQueue returns the timeout of a batch that leaves. A renewal that has waited has less of its lease left. With its
// first timeout, it could keep a connection from the next attempt until that lease ends.
func (cfg *Config) timeoutAfterQueue(b *batch) time.Duration {
	if cfg.StallTimeout == 0 || b.timeout == 0 {
		return b.timeout
	}
	return max(b.timeout-b.sentAt.Sub(b.queuedAt)/2, connectTimeout) // the timeout is half of the remaining lease
}
