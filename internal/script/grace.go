package script

import (
	"context"
	"time"

	"github.com/holdfast-go/holdfast/internal/task"
)

const (
	// graceRoundTrips covers a command in flight, a new connection and the command itself.
	graceRoundTrips = 4
	// graceJitter covers the scheduling delays of a busy machine.
	graceJitter = 100 * time.Millisecond
)

// RoundTrip returns how long recent commands took. It is 0 before the first reply.
func (r *Runner) RoundTrip() time.Duration { return time.Duration(r.roundTrip.Load()) }

// ReplyTime returns how long a command may take to get its reply from a healthy server: a few round trips.
func (r *Runner) ReplyTime() time.Duration { return graceRoundTrips * r.RoundTrip() }

// GraceTime is ReplyTime, but no less than a busy machine needs.
func (r *Runner) GraceTime() time.Duration { return max(r.ReplyTime(), graceJitter) }

// WithGrace returns a context that ends when a release should stop waiting for its reply. That is ctx itself
// while it is live. If ctx has already ended, it is a context that lasts a few round trips. The caller
// reports the error of ctx, not that of the returned context, and calls stop.
func (r *Runner) WithGrace(ctx context.Context) (_ context.Context, stop func()) {
	if ctx.Err() == nil {
		return ctx, func() {}
	}
	return r.Grace()
}

// Grace returns the context of WithGrace for a context that has ended. After one such wait has timed out, the
// next ones end at once until Redis replies again, so that they don't add up over nested holds.
func (r *Runner) Grace() (_ context.Context, stop func()) {
	if r.stalled.Load() {
		return task.CanceledContext, func() {}
	}
	ctx, cancel := context.WithCancel(context.Background())
	timer := time.AfterFunc(r.GraceTime(), func() {
		r.stalled.Store(true)
		cancel()
	})
	return ctx, func() {
		timer.Stop()
		cancel()
	}
}

// nextRoundTrip returns the estimate of a round trip after a sample. It falls at once, but at most doubles with each
// sample: one slow reply often precedes an outage.
func nextRoundTrip(estimate, sample time.Duration) time.Duration {
	if estimate == 0 {
		return min(sample, graceJitter) // the first sample includes connecting
	}
	return min(sample, 2*estimate)
}
