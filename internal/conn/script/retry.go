package script

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/conn/throttle"
)

// Do runs a call and retries until it gets a reply, ctx is canceled, the deadline passes or the client is closed.
// See Postpone for when the deadline moves. Do returns promptly even if a connection is stuck, so an attempt in flight may still run.
//
// Errors:
//   - ErrUnavailable, with its cause, if there was no reply.
//   - ErrDenied if the server rejected the call.
//   - ErrClosed if the client was closed.
//   - The context's error, with that of the last attempt.
func (r *Runner) Do(ctx context.Context, deadline time.Time, c Call) Reply {
	bound, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	timeout := r.startTimeout(&c, deadline, cancel)
	defer timeout.stop()
	var backoff Backoff
	combined := Reply{SentAt: time.Now()} // the outcome of the attempts so far
	var turn throttle.Turn
	for bound.Err() == nil && r.Tasks.Context().Err() == nil {
		if c.IsNew && !r.awaitTurn(bound, &turn, &c) {
			break
		}
		if !combined.MaybeRan {
			combined.SentAt = time.Now()
		}
		reply, finished := task.RunDetachable(r.Tasks, bound.Done(), func() Reply {
			reply := r.Once(context.WithoutCancel(ctx), c)
			turn.Done(reply.Outcome())
			return reply
		}, nil)
		if !finished {
			combined.MaybeRan = true
			break
		}
		if !reply.ShouldRetry() || c.Charges && errors.Is(reply.Err, errs.ErrNotReplicated) {
			reply.SentAt = combined.SentAt
			reply.Resent = reply.Resent || combined.MaybeRan || reply.MaybeRan && reply.IsRejected
			reply.MaybeRan = reply.Resent && reply.Err != nil
			return reply
		}
		combined.MaybeRan = combined.MaybeRan || reply.MaybeRan
		combined.Err, combined.MayBeKeySpecific = reply.Err, reply.MayBeKeySpecific
		timeout.setLastErr(reply.Err)
		r.SleepBackoff(&backoff, reply.SentAt, reply.Err, c.Keys[0], bound.Done())
	}
	combined.Err = r.CanceledError(bound, cmp.Or(combined.Err, r.Server(c.Keys[0]).Err()))
	return combined
}

const (
	firstBackoff = 20 * time.Millisecond
	// MaxBackoff is the longest Backoff.
	MaxBackoff = 500 * time.Millisecond
)

// Backoff is the growing delay before a command that got no reply is retried. With the zero value, the first
// retry is immediate.
type Backoff time.Duration

// Next returns the delay before the next retry, with jitter, and advances the backoff. The last attempt was sent
// at sentAt and failed with err. The time that it took counts toward the delay. After a RestartError, the delay
// ends with the pause at the latest.
func (b *Backoff) Next(sentAt time.Time, err error) time.Duration {
	d := time.Duration(*b)
	*b = Backoff(task.Backoff{First: firstBackoff, Max: MaxBackoff}.After(d))
	if d > 0 && IsBrokenConn(err) {
		// The pool may hold a hundred more broken connections, and each retry discards only one.
		*b = Backoff(min(d+time.Millisecond, MaxBackoff))
	}
	d = task.Jitter(d)
	d = max(d-time.Since(sentAt), min(d, firstBackoff))
	if restart, ok := errors.AsType[RestartError](err); ok && !restart.PauseEnd.IsZero() {
		return min(d, max(time.Until(restart.PauseEnd), 0))
	}
	return d
}

// SleepBackoff logs a failed attempt and blocks until the retry is due, stop is closed or the client is closed.
func (r *Runner) SleepBackoff(b *Backoff, sentAt time.Time, cause error, key string, stop <-chan struct{}) {
	level, before := slog.LevelDebug, *b
	d := b.Next(sentAt, cause)
	if *b == Backoff(MaxBackoff) && before != *b { // once, after a second or so
		level = slog.LevelWarn
	}
	r.Log.Log(context.Background(), level, "holdfast: no reply, retrying", "key", key, "cause", cause)
	select {
	case <-time.After(d):
	case <-stop:
	case <-r.Tasks.Done():
	}
}
