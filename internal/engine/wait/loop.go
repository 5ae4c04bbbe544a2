package wait

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/conn/throttle"
	"github.com/holdfast-go/holdfast/internal/engine/drain"
	"github.com/holdfast-go/holdfast/internal/engine/hold"
	"github.com/holdfast-go/holdfast/internal/engine/sched"
)

const (
	// MinFirstAttempt is the minimum timeout of the first attempt. A caller that waits for only a millisecond
	// still wants a reply from Redis, not a timeout.
	MinFirstAttempt = 500 * time.Millisecond
	// MinLaterAttempt is the minimum timeout of later attempts. A wait can overrun its deadline by this much if
	// Redis is unresponsive.
	MinLaterAttempt = 250 * time.Millisecond
)

// WorkOf returns the new work of a caller that starts to acquire something. If it has a Wait, it gives up after its last attempt.
func WorkOf(ctx context.Context, start time.Time, wait time.Duration) throttle.Work {
	var limit time.Time
	if wait > 0 {
		limit = start.Add(max(wait, MinFirstAttempt-MinLaterAttempt)).Add(MinLaterAttempt)
	}
	work := throttle.WorkOf(ctx, limit)
	work.Grants = true
	return work
}

// backoff is the delay after an attempt without a reply. Its command has been retried already, so it starts higher.
var backoff = task.Backoff{First: 50 * time.Millisecond, Max: time.Second}

// Outcome is the reply to an attempt. The other fields apply only if Granted is false.
type Outcome struct {
	Granted bool
	// TTL is the longest time to wait before the next attempt. It is negative if Redis knows no such time.
	TTL time.Duration
	// Poll, if positive, shortens the poll interval of Loop.Acquire, for a holder that announces no release.
	Poll time.Duration
	// Free is the number of available permits.
	Free int64
	// Unset reports that the number of permits is not set.
	Unset bool
	// LeftToOthers reports that there are enough permits, but other clients are ahead. They may leave them before TTL.
	LeftToOthers bool
}

// busyError returns the error of a caller that wanted a number of permits and got this outcome.
func (o Outcome) busyError(name string, wanted int64) error {
	return &errs.NotAcquiredError{Name: name, Remaining: o.TTL, Wanted: wanted, Free: o.Free, Unset: o.Unset}
}

// Loop runs acquisitions for one client.
type Loop struct {
	Log       *slog.Logger
	Scheduler *sched.Scheduler
	Poll      time.Duration
	// CommandTimeout limits the single attempt of a caller that doesn't wait.
	CommandTimeout time.Duration
	Drain          *drain.State
	// ReplyTime returns how long a reply may take on the current link.
	ReplyTime func() time.Duration
	// OnUnset is called, under the mutex, for a call that is blocked because a semaphore's number of permits isn't set.
	OnUnset func(name string, site hold.CallSite)

	polls sharedPolls // of the callers of Acquire

	// mu guards the queues and their waiters. Sender.Submit and the methods of Scheduler are called with it held.
	mu     sync.Mutex
	queues map[string][]*queue  // by Request.Key; one for each variant
	offers map[sched.Queue]bool // where released permits have yet to be offered to other clients
}

// LaterAttemptTime returns the minimum timeout of an attempt: MinLaterAttempt, or more on a slow link.
func (l *Loop) LaterAttemptTime() time.Duration {
	return max(MinLaterAttempt, l.ReplyTime())
}

func noReplyError(name string) error {
	return fmt.Errorf("%w: %s: the wait timed out without a reply", errs.ErrUnavailable, errs.Quote(name))
}

// CheckCanceled returns an error if the client is closing for ctx, or ctx is canceled.
func (l *Loop) CheckCanceled(ctx context.Context, name string) error {
	return l.CheckCall(ctx, name, drain.Call{})
}

// CheckCall is CheckCanceled for any drain.Call.
func (l *Loop) CheckCall(ctx context.Context, name string, c drain.Call) error {
	switch {
	case l.Drain.Refuses(ctx, c):
		return fmt.Errorf("%w: waiting for %s", errs.ErrClosed, errs.Quote(name))
	case ctx.Err() != nil:
		return errs.Failed("waiting for", name, script.ContextError(ctx), false)
	}
	return nil
}

// Block blocks until done is closed, timeout fires, ctx is canceled or the client is closing for ctx. It reports whether timeout
// has fired. Both channels may be nil.
func (l *Loop) Block(ctx context.Context, done <-chan struct{}, timeout <-chan time.Time) (timedOut bool) {
	for closing := l.Drain.Stopped; ; closing = l.Drain.Closed {
		select {
		case <-done:
		case <-ctx.Done():
		case <-closing:
			if !l.Drain.Refuses(ctx, drain.Call{}) {
				continue
			}
		case <-timeout:
			return true
		}
		return false
	}
}
