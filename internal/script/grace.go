package script

import (
	"context"
	"time"
)

const (
	// graceRoundTrips covers a command in flight, a new connection and the release itself.
	graceRoundTrips = 4
	// graceJitter covers the scheduling delays of a busy machine.
	graceJitter = 100 * time.Millisecond
)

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
// next ones allow for no jitter until Redis replies again, so that it doesn't add up over nested holds.
func (r *Runner) Grace() (_ context.Context, stop func()) {
	d := graceRoundTrips * time.Duration(r.took.Load())
	if !r.stalled.Load() {
		d = max(d, graceJitter)
	}
	ctx, cancel := context.WithCancel(context.Background())
	timer := time.AfterFunc(d, func() {
		r.stalled.Store(true)
		cancel()
	})
	return ctx, func() {
		timer.Stop()
		cancel()
	}
}
