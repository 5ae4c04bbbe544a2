package throttle

import (
	"container/list"
	"context"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/task"
)

// Work describes the callers for which a command starts something. The zero value means that it is not new work.
type Work struct {
	// Until is when the last of them gives up.
	Until time.Time
	// Canceled is the Done channel of that caller's context. It may be nil.
	Canceled <-chan struct{}
	// Continues means that they had a turn for an earlier step. The work starts at once, but it counts as in flight, and
	// a caller that gives up shows the overload.
	Continues bool
	// Grants means that replicas must acknowledge the command, if the client requires replicas.
	Grants bool
	// OnProgress, unless it is nil, is called when the server replies while the work is queued. It must not block.
	OnProgress func(task.Step)
}

// forever is Work.Until of a caller without a deadline.
var forever = time.Unix(1<<40, 0)

// WorkOf returns the new work of a caller. It gives up when ctx ends, or at limit unless that is zero.
func WorkOf(ctx context.Context, limit time.Time) Work {
	w := Work{Until: forever, Canceled: ctx.Done(), OnProgress: task.Progress(ctx)}
	if deadline, ok := ctx.Deadline(); ok {
		w.Until = deadline
	}
	if !limit.IsZero() && limit.Before(w.Until) {
		w.Until = limit
	}
	return w
}

// IsNew reports whether w is not the zero value.
func (w *Work) IsNew() bool { return !w.Until.IsZero() }

// Add makes w cover the callers of other too, which have arrived later.
func (w *Work) Add(other Work) {
	if !other.Until.Before(w.Until) {
		w.Until, w.Canceled = other.Until, other.Canceled
	}
	w.Grants = w.Grants || other.Grants
	if other.OnProgress != nil {
		w.OnProgress = other.OnProgress
	}
}

// hasGivenUp reports whether the last of the callers has given up.
func (w *Work) hasGivenUp(now time.Time) bool {
	return !now.Before(w.Until) || task.IsClosed(w.Canceled)
}

// Result is how a command ended.
type Result uint8

// Only Replied and TimedOut say how busy the server is.
const (
	Replied Result = iota
	TimedOut
	Failed
)

// Outcome is what became of the command of a turn.
type Outcome struct {
	Result Result
	// SentAt is when the command left the client. Its wait until then doesn't count as latency, because a smaller window
	// wouldn't shorten it.
	SentAt time.Time
}

// Turn is the place of one command of new work at a gate. The zero value is idle. Its owner must not use it concurrently.
type Turn struct {
	gate    *Gate // nil while it is idle
	isRetry bool  // its previous command failed, so the next one doesn't count as a new call

	// Guarded by the gate's mutex.
	work  Work
	since time.Time // when its latest caller arrived
	wake  chan<- struct{}
	group *list.List // in which it is queued, or nil
	item  *list.Element

	startedAt time.Time
	load      load // as of then
}

// Gate returns the gate at which t is queued or has started, or nil if t is idle.
func (t *Turn) Gate() *Gate { return t.gate }

// budget returns how much time its latest caller came with. For a caller that has canceled, that is the time until now.
func (t *Turn) budget(now time.Time) time.Duration {
	if now.Before(t.work.Until) && task.IsClosed(t.work.Canceled) {
		return now.Sub(t.since)
	}
	return t.work.Until.Sub(t.since)
}

// Done records the outcome of the turn's command. It does nothing if t is idle.
func (t *Turn) Done(o Outcome) {
	if g := t.gate; g != nil {
		g.mu.Lock()
		defer g.mu.Unlock()
		now := time.Now()
		g.observeLocked(now, t, o)
		g.leaveLocked(now, t)
		t.isRetry = o.Result != Replied
	}
}

// Cancel gives up the place of t, whether or not it has started. It does nothing if t is idle.
func (t *Turn) Cancel() {
	if g := t.gate; g != nil {
		g.mu.Lock()
		defer g.mu.Unlock()
		g.leaveLocked(time.Now(), t)
	}
}
