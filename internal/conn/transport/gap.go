package transport

import (
	"cmp"
	"time"

	"github.com/holdfast-go/holdfast/internal/conn/script"
)

const (
	// maxUnspaced is how many batches of a class leave without a gap between them. Each needs a connection, so with
	// TLS a large fleet would take longer to recover from a stall.
	maxUnspaced, maxUnspacedWithTLS = 4, 2
	// maxBatches is how many batches of a class are spread over a round trip.
	maxBatches = 8
	// Within a round trip of nearLink, a busy client waits for processors and not for the link, and many small batches would take
	// a fifth of its CPU time. So as few batches leave without a gap as with TLS, and the others are at least nearGap apart.
	nearLink, nearGap = 500 * time.Microsecond, 250 * time.Microsecond
	// minBusyCallers is how many commands of a class must be in flight or queued for a client to count as busy. With fewer, its
	// processors are idle during a gap, and Go's timers then take up to a millisecond.
	minBusyCallers = 24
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
	isNear   bool // see nearLink
	isClosed bool // the client is
}

// gap returns how long after the previous batch of its class a batch may leave.
func (p gapState) gap() time.Duration {
	switch {
	case p.spaced < maxUnspacedWithTLS, p.spaced < maxUnspaced && !p.hasTLS && !p.isNear, p.isFull && p.spaced < maxConns, p.isClosed:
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
		spaced: c.spaced, spacing: s.spacingLocked(id), silence: s.conns.silence(now),
		isFull: isFull, hasTLS: s.conns.hasTLS, isNear: c.isNear(), isClosed: s.isClosed(),
	}.gap())
}

// slots returns how many batches of a class are spread over a round trip.
func (s *server) slots() int { return min(maxBatches, s.conns.total) }

func (s *server) spacingLocked(id class) time.Duration {
	c := &s.batches.byClass[id]
	spacing := cmp.Or(c.roundTrip, firstRoundTrip) / time.Duration(s.slots())
	if c.isNear() {
		return max(spacing, nearGap)
	}
	return spacing
}

// recordRoundTrip records how long a batch has taken. Other batches may have delayed it, unless it was alone.
func (c *classState) recordRoundTrip(took time.Duration, wasAlone bool) {
	c.latestRoundTrip, c.roundTrip = took, script.NextRoundTrip(c.roundTrip, took)
	if wasAlone || c.distance == 0 || took < c.distance {
		c.distance = script.NextRoundTrip(c.distance, took)
	}
}

// isNear reports whether the client is busy, and within nearLink of the server.
func (c *classState) isNear() bool {
	return c.distance > 0 && c.distance < nearLink && c.callers+len(c.waiting) >= minBusyCallers
}
