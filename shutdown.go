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

// Shutdown lets the work that has begun finish, releases all holds and closes the client. Call it when the process stops. It
// blocks for four steps:
//
//  1. Waiters and new acquisitions get [ErrClosed]. An acquisition still works inside a live hold or permit of this client, and
//     for an explicit owner that holds something. [Ensure], [Client.Idempotent] and holdfasthttp.Idempotency begin only
//     inside one another.
//  2. It waits up to 10 s for these three, and up to one command timeout for the holds and permits of Lock and Acquire.
//     This step takes at most half of the time that ctx has left.
//  3. It cancels the functions of Do, elections, groups and jobs, and all others that still run, with the cause ErrClosed. It waits
//     for them until shortly before the deadline of ctx, or else for one command timeout. Within that time, a hold that outlasts
//     its function gets up to one command timeout. An interrupted function must return an error.
//  4. It releases every hold that no running function relies on, even if other work under that hold is still running.
//
// With nothing held, that takes no time. Without a deadline, it takes at most [about 18 s]. If ctx ends meanwhile, Shutdown returns
// within 200 ms. A ctx that has already ended counts as one without a deadline; [Client.Close] doesn't wait.
//
// Errors:
//
//   - [ErrUncertain] if something is left to expire, or an idempotent result may not be stored.
//   - The errors of the releases, such as [ErrDenied].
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
	ctx, stop := lease.IgnoreHoldEnd(ctx) // the steps 3 and 4 cancel the context of a hold
	defer stop()
	err := svc.Drain.Run(ctx)
	if site := hold.CallSiteAt(1); svc.Drain.IsTransportClosed() {
		svc.Notify.WarnAboutCode(site, "holdfast: the go-redis client was closed before Shutdown, so a release has failed: "+
			"call Shutdown first, and then close the go-redis client", "asked", site)
	}
	if key, n := svc.Drain.UnreleasedPermits(); n > 0 { // no error, because another process may release them
		svc.Notify.Log.Warn("holdfast: Shutdown has left permits of a plain semaphore; they leak unless another process releases them", "key", key, "permits", n)
	}
	return errors.Join(err, c.close(ctx))
}

// Close stops the client without releasing its holds, which expire with their leases. Prefer [Client.Shutdown]. Waiters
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
