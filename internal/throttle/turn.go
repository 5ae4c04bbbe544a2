package script

import (
	"container/list"
	"context"
	"time"

	"github.com/holdfast-go/holdfast/internal/task"
)

// Work describes the callers for which a command starts something. The zero value means that it is not new work.
type Work struct {
	// Until is when the last of them gives up.
	Until time.Time
	// Continues means that they were admitted for an earlier step. The work isn't held back, but it counts as in flight,
	// and a missed deadline shows the overload.
	Continues bool
	// OnProgress, unless it is nil, is called when the server replies while the work is held back. It must not block.
	OnProgress func()
}

// forever is Work.Until of a caller without a deadline.
var forever = time.Unix(1<<40, 0)

// WorkOf returns the new work of a caller. It gives up at the deadline of ctx, or at limit unless that is zero.
func WorkOf(ctx context.Context, limit time.Time) Work {
	w := Work{Until: forever, OnProgress: task.Progress(ctx)}
	if deadline, ok := ctx.Deadline(); ok {
		w.Until = deadline
	}
	if !limit.IsZero() && limit.Before(w.Until) {
		w.Until = limit
	}
	return w
}

// IsNew reports whether w is not the zero value.
func (w Work) IsNew() bool { return !w.Until.IsZero() }

// Add makes w cover the callers of other too.
func (w *Work) Add(other Work) {
	w.Until = later(w.Until, other.Until)
	if other.OnProgress != nil {
		w.OnProgress = other.OnProgress
	}
}

// Turn is the place of one command of new work in the admission of a server. The zero value has no place, and Done
// and Cancel return to it. Its owner must not use it concurrently.
type Turn struct {
	server *server // nil if it has no place

	// Guarded by the server's mutex.
	work  Work
	since time.Time // when its latest caller arrived
	wake  chan<- struct{}
	queue *list.List // in which it is held; nil once it is admitted
	item  *list.Element

	admittedAt time.Time
	load       load // as of then
}

// budget returns how much time its latest caller came with.
func (t *Turn) budget() time.Duration { return t.work.Until.Sub(t.since) }

// Admit reports whether a command of new work on key may be sent now. It doesn't block. If it returns false, t keeps
// its place, and the caller retries after a signal on wake, or when the work changes. If it returns true, the
// caller decides the command, makes one attempt and calls t.Done. A caller that sends nothing calls t.Cancel.
func (r *Runner) Admit(t *Turn, key string, work Work, wake chan<- struct{}) bool {
	isFirst := t.server == nil
	if isFirst {
		t.server = r.serverOf(key)
	}
	s := t.server
	s.mu.Lock()
	defer s.mu.Unlock()
	t.wake = nil // the result tells the caller
	if isFirst || t.queue != nil {
		s.requestLocked(time.Now(), t, work)
	}
	t.wake = wake
	return t.queue == nil
}

// AwaitTurn blocks until the new work of one caller is admitted. It returns false if ctx ends or the client is closed first.
func (r *Runner) AwaitTurn(ctx context.Context, t *Turn, key string) bool {
	work := WorkOf(ctx, time.Time{})
	if r.Admit(t, key, work, nil) {
		return true
	}
	wake := make(chan struct{}, 1)
	if r.Admit(t, key, work, wake) {
		return true
	}
	select {
	case <-wake:
		return true
	case <-ctx.Done():
	case <-r.cfg.Tasks.Done():
	}
	t.Cancel()
	return false
}

// Done records the outcome of an admitted command. It does nothing if t has no place.
func (t *Turn) Done(reply Reply) {
	if s := t.server; s != nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		now := time.Now()
		s.observeLocked(now, t, reply)
		s.endTurnLocked(now, t)
	}
}

// Cancel gives up the place of t, if it has one, whether or not it was admitted.
func (t *Turn) Cancel() {
	if s := t.server; s != nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.endTurnLocked(time.Now(), t)
	}
}
