package transport

import (
	"slices"
	"time"
)

// These rules apply to a client that has the stall timeout, which package timeouts explains.

// isStalled reports whether commands are in flight only because of the stall timeout. Replies to queries don't count for
// writes, because queries get their replies while writes are paused.
func (s *server) isStalled() bool {
	if s.cfg.Timeouts.Stall == 0 {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.ContainsFunc(s.batches.byClass[:], func(c classState) bool {
		return c.inFlight > 0 && time.Since(c.silentSince) >= s.cfg.Timeouts.Overdue
	})
}

// waitsOutStallLocked reports whether the server is silent, and a further connection is unlikely to help. A batch that has
// failed before the stall timeout suggests dead connections instead.
func (s *server) waitsOutStallLocked(now time.Time) bool {
	silence := s.conns.silence(now)
	hasFailedEarly := s.conns.hasFailed && silence < s.cfg.Timeouts.Stall
	return s.cfg.Timeouts.Stall > 0 && silence >= silentTime && !hasFailedEarly
}

// settleAfterStallLocked puts off further connections for a moment after a reply that only the stall timeout has waited for.
// The calls that have piled up then use all connections, in every client at once. While such replies keep coming, only
// renewals and other batches of Transport.Batch add a connection; each reply frees one for the other calls.
func (s *server) settleAfterStallLocked(now time.Time, roundTrip time.Duration) {
	if s.cfg.Timeouts.Stall > 0 && roundTrip >= s.cfg.Timeouts.Overdue+s.cfg.Timeouts.Replicas {
		s.conns.handshakes.settlesAt = now.Add(silentTime)
	}
}
