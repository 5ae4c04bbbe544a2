package wait

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/conn/script"
	"github.com/holdfast-go/holdfast/internal/engine/sched"
)

// Spec describes a wait whose caller makes its own attempts.
type Spec struct {
	Name string
	// Channel is where releases are published. If it is empty, the waiter only polls.
	Channel string
	// Blocking waits until the context is canceled. Otherwise the limit is Wait, and zero means a single attempt.
	Blocking bool
	Wait     time.Duration
	// Try makes one attempt. It need not retry after deadline, which is zero if only ctx limits it. An error
	// ends the wait, unless it is ErrUnavailable and time remains.
	Try func(ctx context.Context, deadline time.Time) (Outcome, error)
}

// result is the outcome or the error of an attempt.
type result struct {
	out Outcome
	err error
}

// caller is one acquisition that makes its own attempts.
type caller struct {
	loop           *Loop
	spec           Spec
	result         // of the last attempt
	ctx            context.Context
	deadline       time.Time        // zero means no limit
	timeout        <-chan time.Time // fires at the deadline
	minAttemptTime time.Duration    // for the first attempt, even beyond the deadline
	backoff        time.Duration    // after an attempt without a reply
}

// Acquire blocks until an attempt is granted, the wait times out, ctx is canceled or the client is closed.
//
// Errors:
//   - *NotAcquiredError if the wait timed out and the last attempt was busy.
//   - ErrUnavailable if the wait timed out and the last attempt got no reply.
//   - ErrClosed, or the context's error.
//   - Any other error of Spec.Try.
func (l *Loop) Acquire(ctx context.Context, s Spec) error {
	c := &caller{loop: l, spec: s, ctx: ctx, minAttemptTime: MinFirstAttempt}
	if err := c.interrupted(); err != nil {
		return err
	}
	if !s.Blocking && s.Wait <= 0 {
		c.out, c.err = s.Try(ctx, time.Now().Add(l.CommandTimeout))
		return c.finalError()
	}
	if !s.Blocking {
		c.deadline = time.Now().Add(s.Wait)
		c.timeout = time.After(s.Wait)
	}
	if done, err := c.attempt(); done {
		return err
	}
	return c.retry()
}

// retry subscribes, and waits after the first attempt.
func (c *caller) retry() error {
	watcher := c.loop.Watch(c.spec.Channel)
	defer watcher.Close()
	poll := c.loop.polls.join(c.loop.Scheduler, c.spec.Channel)
	defer c.loop.polls.leave(poll)
	err := c.alternate(watcher.wake, poll)
	if err == nil {
		poll.announceGrant()
	}
	return err
}

// alternate sleeps and makes attempts until the wait ends.
func (c *caller) alternate(messages <-chan struct{}, poll *sharedPoll) error {
	granted, closing := poll.nextGrant(), c.loop.Drain.Stopped
	for {
		isPoll := false
		select {
		case <-messages:
		case <-granted:
		case <-poll.dueAfter(c.err):
			isPoll = true
		case <-time.After(c.sleepTime()):
			isPoll = c.err == nil // else it is a retry
		case <-c.timeout:
			return c.finalTry()
		case <-c.ctx.Done(): // the next attempt returns the error
		case <-closing: // likewise, unless the call is admitted
			closing = c.loop.Drain.Closed
		}
		granted = poll.nextGrant() // before the attempt, which may miss what another caller finds
		done, err := c.attempt()
		if isPoll {
			poll.arm()
		}
		if done {
			return err
		}
	}
}

// attempt makes one attempt, updates the backoff, and reports whether the wait has ended.
func (c *caller) attempt() (done bool, err error) {
	if err := c.interrupted(); err != nil {
		return true, err
	}
	prevErr := c.err
	c.try()
	switch {
	case c.err == nil && c.out.Granted:
		return true, nil
	case c.err == nil:
		c.backoff = 0
	case script.Temporary(c.err):
		c.backoff = backoff.After(c.backoff)
	case c.backoff > 0 && c.ctx.Err() != nil: // canceled during a retry: also report the earlier failure
		return true, fmt.Errorf("%w (%w)", c.err, prevErr)
	default:
		return true, c.err
	}
	err = c.interrupted()
	if err == nil && !c.deadline.IsZero() && !time.Now().Before(c.deadline) { // the deadline passed meanwhile
		err = c.finalError()
	}
	return err != nil, err
}

// try calls Spec.Try with the remaining time, and stores the result.
func (c *caller) try() {
	ctx := c.ctx
	deadline := c.deadline
	if !deadline.IsZero() {
		deadline = time.Now().Add(max(time.Until(deadline), c.minAttemptTime, c.loop.LaterAttemptTime()))
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadlineCause(ctx, deadline, script.ErrCommandTimeout)
		defer cancel()
	}
	c.minAttemptTime = 0
	c.out, c.err = c.spec.Try(ctx, deadline)
	ownDeadline := !deadline.IsZero() && c.ctx.Err() == nil // as opposed to the caller's
	if ownDeadline && errors.Is(c.err, context.DeadlineExceeded) {
		c.err = noReplyError(c.spec.Name)
	}
}

// finalTry ends a wait that has timed out. An earlier busy result is checked again: a release may have gone
// unseen, or Redis may have failed since.
func (c *caller) finalTry() error {
	if c.err == nil {
		c.try()
	}
	return c.finalError()
}

// sleepTime returns how long to wait for a message before the next attempt.
func (c *caller) sleepTime() time.Duration {
	poll := c.loop.Poll
	if c.out.Poll > 0 {
		poll = min(poll, c.out.Poll)
	}
	switch {
	case c.err != nil:
		return c.backoff
	case c.out.TTL < 0:
		return poll
	}
	return min(max(c.out.TTL, time.Millisecond)+sched.Rounding, poll)
}

// finalError returns the result of a wait that has ended: nil if the last attempt was granted.
func (c *caller) finalError() error {
	if c.err != nil || c.out.Granted {
		return c.err
	}
	return c.out.busyError(c.spec.Name, 0)
}

// interrupted returns an error if the context is canceled or the client is closed. The error includes the result
// of the last attempt.
func (c *caller) interrupted() error {
	err := c.loop.CheckCanceled(c.ctx, c.spec.Name)
	noAttemptYet := c.err == nil && c.out == (Outcome{})
	if err == nil || noAttemptYet {
		return err
	}
	return errs.WithLastError(err, c.finalError())
}
