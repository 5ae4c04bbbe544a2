package transport

import (
	"cmp"
	"time"
)

const (
	// maxUnspaced is how many batches of a class leave without a gap between them. Each needs a connection, so with
	// TLS a large fleet would take longer to recover from a stall.
	maxUnspaced, maxUnspacedWithTLS = 4, 2
	// maxBatches is how many batches of a class are spread over a round trip.
	maxBatches = 8
	// firstRoundTrip is assumed until a batch has returned.
	firstRoundTrip = 8 * time.Millisecond
	// While maxBatches are in flight, the gap between further batches is half of the server's silence, within these
	// bounds. A few connections then last through a stall, and few commands are still in the client when it ends.
	minOverdueGap, maxOverdueGap = 20 * time.Millisecond, 100 * time.Millisecond
)

// gapState is what the gap before a batch depends on.
type gapState struct {
	spaced   int           // batches of its class that are in flight and aren't urgent
	spacing  time.Duration // the share of a round trip that each batch has
	silence  time.Duration // of the server
	isFull   bool          // it can take no further commands, and needn't be spaced for another reason
	hasTLS   bool
	isClosed bool // the client is
}

// gap returns how long after the previous batch of its class a batch may leave.
func (p gapState) gap() time.Duration {
	switch {
	case p.spaced < maxUnspacedWithTLS, p.spaced < maxUnspaced && !p.hasTLS, p.isFull && p.spaced < maxConns, p.isClosed:
		return 0
	case p.spaced < maxBatches:
		return p.spacing
	}
	return max(p.spacing, min(max(p.silence/2, minOverdueGap), maxOverdueGap))
}

// nextBatchAtLocked returns when the next batch of a class may leave.
func (s *server) nextBatchAtLocked(now time.Time, id class, isFull bool) time.Time {
	c := &s.batches.byClass[id]
	return c.sentAt.Add(gapState{
		spaced: c.spaced, spacing: s.spacingLocked(id), silence: s.conns.silence(now), isFull: isFull, hasTLS: s.conns.hasTLS, isClosed: s.isClosed(),
	}.gap())
}

// slots returns how many batches of a class are spread over a round trip.
func (s *server) slots() int { return min(maxBatches, s.conns.total) }

func (s *server) spacingLocked(c class) time.Duration {
	return cmp.Or(s.batches.byClass[c].roundTrip, firstRoundTrip) / time.Duration(s.slots())
}
