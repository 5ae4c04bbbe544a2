package script

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/task"
)

const (
	// graceRoundTrips covers a command in flight, a new connection and the command itself.
	graceRoundTrips = 4
	// graceJitter covers the scheduling delays of a busy machine.
	graceJitter = 100 * time.Millisecond
)

// maxLastRoundTrip keeps one very slow reply from lengthening a short timeout beyond the time for connecting. It is
// half of timeouts.Connect.
const maxLastRoundTrip = 750 * time.Millisecond

// Timing is how fast Redis has replied recently. The transport records the replies. The zero value has seen none.
type Timing struct {
	roundTrip     atomic.Int64 // a time.Duration; see NextRoundTrip
	lastRoundTrip atomic.Int64 // a time.Duration: that of the last successful command
	stalled       atomic.Bool  // a grace period has expired since the last reply
}

// RecordRoundTrip records how long a successful command took.
func (t *Timing) RecordRoundTrip(took time.Duration) {
	t.lastRoundTrip.Store(int64(min(took, maxLastRoundTrip)))
	t.roundTrip.Store(int64(NextRoundTrip(t.RoundTrip(), took)))
}

// RecordReply records that a command has succeeded.
func (t *Timing) RecordReply() { t.stalled.Store(false) }

// RoundTrip returns how long recent commands took. It is 0 before the first reply.
func (t *Timing) RoundTrip() time.Duration { return time.Duration(t.roundTrip.Load()) }

// ReplyTime returns how long a command may take to get its reply from a healthy server: a few round trips.
func (t *Timing) ReplyTime() time.Duration { return graceRoundTrips * t.RoundTrip() }

// GraceTime is ReplyTime, but no less than a busy machine needs.
func (t *Timing) GraceTime() time.Duration { return max(t.ReplyTime(), graceJitter) }

// WithGrace returns a context that ends when a release should stop waiting for its reply. That is ctx itself
// while it is live. If ctx has already ended, it is a context that lasts a few round trips. The caller
// reports the error of ctx, not that of the returned context, and calls stop.
func (t *Timing) WithGrace(ctx context.Context) (_ context.Context, stop func()) {
	if ctx.Err() == nil {
		return ctx, func() {}
	}
	return t.Grace()
}

// Grace returns the context of WithGrace for a context that has ended. After one such wait has timed out, the
// next ones end at once until Redis replies again, so that they don't add up over nested holds.
func (t *Timing) Grace() (_ context.Context, stop func()) {
	if t.stalled.Load() {
		return task.CanceledContext, func() {}
	}
	ctx, cancel := context.WithCancel(context.Background())
	timer := time.AfterFunc(t.GraceTime(), func() {
		t.stalled.Store(true)
		cancel()
	})
	return ctx, func() {
		timer.Stop()
		cancel()
	}
}

// NextRoundTrip returns the estimate of a round trip after a sample. It falls at once, but at most doubles with each
// sample: one slow reply often precedes an outage.
func NextRoundTrip(estimate, sample time.Duration) time.Duration {
	if estimate == 0 {
		return min(sample, graceJitter) // the first sample includes connecting
	}
	return min(sample, 2*estimate)
}
