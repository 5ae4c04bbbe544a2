package holdfast

import (
	"context"
	"errors"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/engine/drain"
	"github.com/holdfast-go/holdfast/internal/engine/hold"
	"github.com/holdfast-go/holdfast/internal/engine/lease"
)

// Shutdown lets the work that has begun finish, and closes the client. It releases nothing: only its holder releases a hold. It
// blocks for four steps:
//
//  1. Waiters and new acquisitions get [ErrClosed], except most calls inside a hold, or of an explicit owner that holds something.
//  2. It waits up to 10 s for [Ensure], [Client.Idempotent] and holdfasthttp.Idempotency, and one command timeout for the holds of
//     Lock and Acquire. That takes at most half of the time that ctx has left.
//  3. It cancels the contexts of holds and functions with the cause ErrClosed. It renews the leases and waits for the releases
//     until shortly before the deadline of ctx, or else for one command timeout.
//  4. It awaits the commands in flight. What is still held is logged, and left to expire.
//
// Without a deadline, that takes at most [about 18 s]. If ctx ends meanwhile, Shutdown returns within 200 ms. A ctx that has already
// ended counts as one without a deadline.
//
// It returns [ErrUncertain] if a hold is left or an idempotent result may not be stored, and [ErrDenied] if Redis has refused a
// function's release.
//
// [about 18 s]: https://github.com/holdfast-go/holdfast/blob/main/docs/reliability.md#shutdown
func (c *Client) Shutdown(ctx context.Context) error {
	svc := c.services
	if err := checkContext(ctx, "Shutdown"); err != nil {
		return errors.Join(err, c.Close())
	}
	if ctx.Err() != nil {
		ctx = context.WithoutCancel(ctx)
	}
	if task.IsClosed(svc.Tasks.Done()) {
		return errors.Join(svc.Drain.CutOffError(), c.close(ctx))
	}
	ctx, stop := lease.IgnoreHoldEnd(ctx) // step 3 cancels the context of a hold
	defer stop()
	left, err := svc.Drain.Run(ctx)
	c.logLeftovers(hold.CallSiteAt(1), left)
	return errors.Join(err, c.close(ctx))
}

// logLeftovers logs what the Shutdown at site leaves in Redis, also without a logger, because a defer drops its error.
func (c *Client) logLeftovers(site hold.CallSite, left []drain.Hold) {
	svc := c.services
	if svc.Drain.IsTransportClosed() {
		svc.Notify.WarnAboutCode(site, "holdfast: the go-redis client was closed before Shutdown, so a release has failed: "+
			"call Shutdown first, and then close the go-redis client", "asked", site)
	}
	if len(left) > 0 {
		svc.Notify.WarnAboutCode(left[0].Site, "holdfast: Shutdown has left holds to expire, because their holders have not released them",
			"holds", len(left), "name", left[0].Name, "taken", left[0].Site)
	}
	if key, n := svc.Drain.UnreleasedPermits(); n > 0 { // no error, because another process may release them
		svc.Notify.WarnAboutCode(site, "holdfast: Shutdown has left permits of a plain semaphore; they leak unless another process releases them",
			"key", key, "permits", n)
	}
}

// Close stops the client without waiting for its holds, which expire with their leases. Prefer [Client.Shutdown]. Waiters
// get [ErrClosed], and the contexts of holds are canceled with that cause. The permits of a plain semaphore can leak if
// a command for them is in flight. If the client was created by [Open], Close also closes its go-redis client. Further
// calls do nothing.
//
// Close blocks for at most 2.1 s, or for the dial timeout if no sentinel is reachable. The client's goroutines keep
// running after Close only in these cases:
//
//   - The client was created by [New], and a command is still waiting for its reply. That lasts until the ReadTimeout.
//   - A connection is being opened. With TLS, that can take up to 25 s.
//   - A logger or an observer blocks.
func (c *Client) Close() error { return c.close(context.Background()) }

// close is Close with waits that ctx can shorten.
func (c *Client) close(ctx context.Context) error {
	if !c.isClosing.Swap(true) {
		c.closeErr = c.stop(ctx)
		close(c.closed)
		return c.closeErr
	}
	select {
	case <-c.closed:
		return c.closeErr
	case <-ctx.Done(): // the other call returns that error
		return nil
	}
}

// stop ends the client's holds, goroutines and connections.
func (c *Client) stop(ctx context.Context) (err error) {
	start, svc := time.Now(), c.services
	waitForTasks := func(limit time.Duration) bool {
		if svc.Tasks.WaitFor(ctx, limit-time.Since(start)) {
			return true
		}
		return ctx.Err() != nil && svc.Tasks.WaitFor(context.Background(), canceledCloseWait)
	}
	svc.Drain.Abandon(ctx)
	svc.Drain.LeaveQueues(ctx, start.Add(drain.LeaveTimeout), svc.Runner, svc.Scheduler, svc.Numbered)
	svc.Reports.Close(ctx, start.Add(closeGrace))
	svc.Drain.CutOff()
	svc.Tasks.Stop()
	if c.owned != nil {
		// Give requests in flight time to undo themselves. Closing go-redis then interrupts blocked reads.
		waitForTasks(closeGrace)
		err = c.owned.Close()
	}
	if !waitForTasks(closeTimeout) {
		svc.Notify.Log.Warn("holdfast: closed with commands in flight; they end after the ReadTimeout of the go-redis client")
	}
	flushTime := minFlush
	if ctx.Err() == nil {
		flushTime = max(closeTimeout-time.Since(start), minFlush)
	}
	svc.Notify.Flush(time.Now().Add(flushTime))
	return err
}

const (
	// closeTimeout is how long Close waits for the client's goroutines.
	closeTimeout = 2 * time.Second
	// closeGrace is how long Close waits before it closes its own connections, even with commands in flight.
	closeGrace = 1500 * time.Millisecond
	// canceledCloseWait replaces each of the two after the context of Shutdown has ended.
	canceledCloseWait = 50 * time.Millisecond
	// minFlush is how long Close still waits for the logger and the observer when closeTimeout is used up.
	minFlush = 100 * time.Millisecond
)
