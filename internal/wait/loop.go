// Package wait is the wait loop of all primitives except locks, which have their own in package lock.
//
// A waiter makes an attempt, subscribes, and tries again. It then sleeps until a message arrives, the TTL from Redis
// passes, the poll interval passes or its context is canceled. A message only wakes it: Redis decides at each attempt.
package wait

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/script"
	"github.com/holdfast-go/holdfast/internal/task"
)

const (
	// ttlRounding is added to a TTL from Redis, which rounds to milliseconds.
	ttlRounding = time.Millisecond
	// MinFirstAttempt is the minimum timeout of the first attempt. A caller that waits for only a millisecond
	// still wants a reply from Redis, not a timeout.
	MinFirstAttempt = 500 * time.Millisecond
	// MinLaterAttempt is the minimum timeout of later attempts. A wait can overrun its deadline by this much if
	// Redis is unresponsive.
	MinLaterAttempt = 250 * time.Millisecond
	// firstBackoff and maxBackoff bound the delay after an attempt without a reply.
	firstBackoff = 50 * time.Millisecond
	maxBackoff   = time.Second
)

// Subscription is a subscription to one channel.
type Subscription interface {
	// Ready is closed once the subscription is confirmed. Messages published after that are delivered.
	Ready() <-chan struct{}
	// Wake receives one value per burst of messages.
	Wake() <-chan struct{}
	Close()
}

// Outcome is the reply to an attempt. The other fields apply only if Granted is false.
type Outcome struct {
	Granted bool
	// TTL is the longest time to wait before the next attempt. It is negative if Redis knows no such time.
	TTL time.Duration
	// Free is the number of available permits.
	Free int64
	// Unset reports that the number of permits is not set.
	Unset bool
}

// Spec describes one acquisition.
type Spec struct {
	Name string
	// QueueKey selects a local queue. Waiters with the same QueueKey and Wanted share one, and only its head makes
	// attempts. The first waiter that has to wait creates the queue; until then attempts run concurrently.
	// If QueueKey is empty, the waiter doesn't queue.
	QueueKey string
	// Wanted is the number of permits requested, if any.
	Wanted int64
	// Channel is where releases are published. If it is empty, the waiter only polls.
	Channel string
	// Blocking waits until the context is canceled. Otherwise the limit is Wait, and zero means a single attempt.
	Blocking bool
	Wait     time.Duration
	// Try makes one attempt. It need not retry after deadline, which is zero if only ctx limits it. An error
	// ends the wait, unless it is ErrUnavailable and time remains.
	Try func(ctx context.Context, deadline time.Time) (Outcome, error)
}

// Loop runs acquisitions for one client.
type Loop struct {
	Subscribe func(channel string) Subscription
	Poll      time.Duration
	// CommandTimeout limits the single attempt of a caller that doesn't wait.
	CommandTimeout time.Duration
	Closed         <-chan struct{}
	// ReplyTime returns how long a reply may take on the current link. It may be nil.
	ReplyTime func() time.Duration

	wakeAlls atomic.Uint64 // number of WakeAll calls

	mu     sync.Mutex
	queues map[queueKey]*queue
}

// LaterAttemptTime returns the minimum timeout of an attempt: MinLaterAttempt, or more on a slow link.
func (l *Loop) LaterAttemptTime() time.Duration {
	if l.ReplyTime == nil {
		return MinLaterAttempt
	}
	return max(MinLaterAttempt, l.ReplyTime())
}

// result is the outcome or the error of an attempt.
type result struct {
	out Outcome
	err error
}

var errNoReplyYet = fmt.Errorf("%w: no reply yet", errs.ErrUnavailable)

// waiter is one acquisition that may wait.
type waiter struct {
	waits          *Loop
	spec           Spec
	result                          // of the last attempt
	ctx            context.Context  //nolint:containedctx // lives as long as the call
	deadline       time.Time        // zero means no limit
	timeout        <-chan time.Time // fires at the deadline
	minAttemptTime time.Duration    // for the first attempt, even beyond the deadline
	backoff        time.Duration    // after an attempt without a reply
	queue          *queue           // nil until it joins one
	isHead         bool
}

// Acquire blocks until an attempt is granted, the wait times out, ctx is canceled or the client is closed.
//
// Errors:
//   - *NotAcquiredError if the wait timed out and the last attempt was busy.
//   - ErrUnavailable if the wait timed out and the last attempt got no reply.
//   - ErrClosed, or the context's error.
//   - Any other error of Spec.Try.
func (l *Loop) Acquire(ctx context.Context, s Spec) error {
	w := &waiter{waits: l, spec: s, ctx: ctx, minAttemptTime: MinFirstAttempt}
	if err := w.interrupted(); err != nil {
		return err
	}
	if !s.Blocking && s.Wait <= 0 {
		w.out, w.err = s.Try(ctx, time.Now().Add(l.CommandTimeout))
		return w.finalError()
	}
	if !s.Blocking {
		w.deadline, w.timeout = time.Now().Add(s.Wait), time.After(s.Wait)
	}
	key, wakeAlls := queueKey{s.QueueKey, s.Wanted}, l.wakeAlls.Load()
	w.result = result{Outcome{TTL: -1}, errNoReplyYet}
	attempted := !l.hasQueue(key)
	if attempted {
		if done, err := w.attempt(); done {
			return err
		}
	}
	w.join(key)
	defer w.leaveQueue()
	if !w.isHead {
		if err := w.waitForHead(); !w.isHead {
			return err
		}
		attempted = false // its earlier result may be stale
	}
	missed := s.QueueKey != "" && wakeAlls != l.wakeAlls.Load() // WakeAll ran before it joined the queue
	return w.loop(!attempted || missed)
}

// loop alternates between attempts and sleeping. It starts with an attempt if attempts is set.
func (w *waiter) loop(attempts bool) error {
	// An attempt that precedes the subscription's confirmation can miss a release, so it is repeated then.
	subscribed := w.queue.sub != nil && task.IsClosed(w.queue.sub.Ready())
	for ; ; attempts = true {
		if attempts {
			if done, err := w.attempt(); done {
				return err
			}
		}
		var ready, wake <-chan struct{}
		if w.spec.Channel != "" {
			if w.queue.sub == nil {
				w.queue.sub = w.waits.Subscribe(w.spec.Channel)
			}
			wake = w.queue.sub.Wake()
			if !subscribed {
				ready = w.queue.sub.Ready()
			}
		}
		select {
		case <-ready:
			subscribed = true
		case <-wake:
		case <-w.queue.wake:
		case <-time.After(w.sleepTime()):
		case <-w.timeout:
			return w.finalTry()
		case <-w.ctx.Done(): // the next attempt returns the error
		case <-w.waits.Closed:
		}
	}
}

// attempt makes one attempt, updates the backoff, and reports whether the wait has ended.
func (w *waiter) attempt() (done bool, err error) {
	if err := w.interrupted(); err != nil {
		return true, err
	}
	prevErr := w.err
	w.try()
	switch {
	case w.err == nil && w.out.Granted:
		return true, nil
	case w.err == nil:
		w.backoff = 0
	case script.Temporary(w.err):
		w.backoff = min(max(2*w.backoff, firstBackoff), maxBackoff)
	case w.backoff > 0 && w.ctx.Err() != nil: // canceled during a retry: also report the earlier failure
		return true, fmt.Errorf("%w (%w)", w.err, prevErr)
	default:
		return true, w.err
	}
	err = w.interrupted()
	if err == nil && !w.deadline.IsZero() && !time.Now().Before(w.deadline) { // the deadline passed meanwhile
		err = w.finalError()
	}
	return err != nil, err
}

// try calls Spec.Try with the remaining time, and stores the result.
func (w *waiter) try() {
	ctx, deadline := w.ctx, w.deadline
	if !deadline.IsZero() {
		deadline = time.Now().Add(max(time.Until(deadline), w.minAttemptTime, w.waits.LaterAttemptTime()))
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadlineCause(ctx, deadline, script.ErrCommandTimeout)
		defer cancel()
	}
	w.minAttemptTime = 0
	w.out, w.err = w.spec.Try(ctx, deadline)
	ownDeadline := !deadline.IsZero() && w.ctx.Err() == nil // as opposed to the caller's
	if ownDeadline && errors.Is(w.err, context.DeadlineExceeded) {
		w.err = fmt.Errorf("%w: %s: the wait timed out without a reply", errs.ErrUnavailable, errs.Quote(w.spec.Name))
	}
	if w.queue != nil {
		w.shareResult()
	}
}

// finalTry ends a wait that has timed out. An earlier busy result is checked again: a release may have gone
// unseen, or Redis may have failed since.
func (w *waiter) finalTry() error {
	if w.err == nil {
		w.try()
	}
	return w.finalError()
}

// sleepTime returns how long to wait for a message before the next attempt.
func (w *waiter) sleepTime() time.Duration {
	switch {
	case w.err != nil:
		return w.backoff
	case w.out.TTL < 0:
		return w.waits.Poll
	}
	return min(max(w.out.TTL, time.Millisecond)+ttlRounding, w.waits.Poll)
}

// finalError returns the result of a wait that has ended: nil if the last attempt was granted.
func (w *waiter) finalError() error {
	if w.err != nil || w.out.Granted {
		return w.err
	}
	return &errs.NotAcquiredError{
		Name:      w.spec.Name,
		Remaining: w.out.TTL,
		Wanted:    w.spec.Wanted,
		Free:      w.out.Free,
		Unset:     w.out.Unset,
	}
}

// interrupted returns an error if the context is canceled or the client is closed. The error includes the result
// of the last attempt.
func (w *waiter) interrupted() error {
	err := w.waits.CheckCanceled(w.ctx, w.spec.Name)
	noAttemptYet := w.err == nil && w.out == (Outcome{})
	if err == nil || noAttemptYet {
		return err
	}
	return errs.WithLastError(err, w.finalError())
}

// CheckCanceled returns an error if the client is closing or ctx is canceled.
func (l *Loop) CheckCanceled(ctx context.Context, name string) error {
	switch {
	case task.IsClosed(l.Closed):
		return fmt.Errorf("%w: waiting for %s", errs.ErrClosed, errs.Quote(name))
	case ctx.Err() != nil:
		return errs.Failed("waiting for", name, script.ContextError(ctx), false)
	}
	return nil
}
