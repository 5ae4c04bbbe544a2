package lock

import (
	"log/slog"
	"time"

	"github.com/holdfast-go/holdfast/internal/conn/script"
)

// retryWarnAfter is how long commands fail before that is logged as a warning.
const retryWarnAfter = time.Second

// retryState is the sender's backoff after a failed command.
type retryState struct {
	at           time.Time // no command is sent before then
	backoff      script.Backoff
	lastErr      error // why the last command got no reply; nil if it got one
	failingSince time.Time
	warned       bool
}

// onReply resets the backoff.
func (r *retryState) onReply() { *r = retryState{} }

// onNoReply schedules the retry of a command that got no reply, or a retryable error. It returns the level at
// which to log that: a warning once per outage, and otherwise debug.
func (r *retryState) onNoReply(now time.Time, reply script.Reply) slog.Level {
	r.lastErr = reply.Err
	r.at = now.Add(r.backoff.Next(reply.SentAt, reply.Err))
	if r.failingSince.IsZero() {
		r.failingSince = now
	}
	if r.warned || now.Sub(r.failingSince) <= retryWarnAfter {
		return slog.LevelDebug
	}
	r.warned = true
	return slog.LevelWarn
}

// onReleaseRejected schedules the retry of a release that Redis rejected. The cause is unlikely to pass soon.
func (r *retryState) onReleaseRejected(now time.Time) {
	r.backoff = script.Backoff(script.MaxBackoff)
	r.at = now.Add(script.MaxBackoff)
}

// onNewWaiter cancels the backoff after a rejection, so that the waiter gets its result at once.
func (r *retryState) onNewWaiter() {
	if r.lastErr == nil {
		r.at = time.Time{}
	}
}

// postponeLocked returns the end of a command timeout, which is later if the entry's commands only wait for their turn.
func (e *entry) postponeLocked(deadline time.Time) time.Time {
	e.ensureActiveLocked()
	return e.svc.Postpone(e.id.key, deadline, e.active.retry.lastErr)
}
