package holdfasthttp

import (
	"context"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/task"
)

// silenceSteps is the number of steps in which a timeout is measured. It exceeds the number of times that goroutines
// are scheduled for a command on a new connection.
const silenceSteps = 20

// overloadTimeouts is for how many timeouts a check waits while an overloaded Redis replies only to others.
const overloadTimeouts = 4

// signsOfLife counts what Redis has done for the checks of one key.
type signsOfLife struct {
	closer       atomic.Uint64 // see task.Closer
	othersServed atomic.Uint64 // see task.OthersServed
}

func (s *signsOfLife) add(step task.Step) {
	if step == task.Closer {
		s.closer.Add(1)
	} else {
		s.othersServed.Add(1)
	}
}

// silenceTimer cancels the checks that Redis leaves without a reply.
//
// In a flood, a reply waits behind thousands of runnable goroutines, and a deadline would blame Redis for that. So the
// timeout is a number of steps, each of which waits behind those goroutines too. All checks share one timer, which
// runs only while there are any.
type silenceTimer struct {
	timeout time.Duration

	mu        sync.Mutex
	watches   map[*silenceWatch]struct{}
	isRunning bool
}

// silenceWatch is one check. silenceTimer.mu guards it.
type silenceWatch struct {
	cancel context.CancelCauseFunc
	signs  *signsOfLife

	closer, othersServed uint64    // the last values of signs
	since                time.Time // when one of them was last seen to change
	steps                int       // since then
	stepsSinceCloser     int
}

// step counts a step, and starts again if there was a sign of life.
func (w *silenceWatch) step(now time.Time) {
	w.steps++
	w.stepsSinceCloser++
	if closer := w.signs.closer.Load(); closer != w.closer {
		w.closer, w.since, w.steps, w.stepsSinceCloser = closer, now, 0, 0
	}
	if served := w.signs.othersServed.Load(); served != w.othersServed && w.stepsSinceCloser <= (overloadTimeouts-1)*silenceSteps {
		w.othersServed, w.since, w.steps = served, now, 0
	}
}

// isOverdue reports whether the check has waited for long enough.
func (w *silenceWatch) isOverdue() bool { return w.steps == silenceSteps }

// watch returns a context that is canceled when signs haven't changed for the timeout, or when only others have been
// served for overloadTimeouts. The caller must call stop.
func (t *silenceTimer) watch(parent context.Context, signs *signsOfLife) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancelCause(parent)
	w := &silenceWatch{cancel: cancel, signs: signs, closer: signs.closer.Load(), othersServed: signs.othersServed.Load(), since: time.Now()}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.watches[w] = struct{}{}
	if !t.isRunning {
		t.scheduleLocked()
	}
	return ctx, func() {
		cancel(nil)
		t.mu.Lock()
		defer t.mu.Unlock()
		delete(t.watches, w)
	}
}

func (t *silenceTimer) scheduleLocked() {
	t.isRunning = len(t.watches) > 0
	if t.isRunning {
		time.AfterFunc(t.timeout/silenceSteps, t.step)
	}
}

func (t *silenceTimer) step() {
	runtime.Gosched() // a goroutine that a timer starts skips the run queue
	t.mu.Lock()
	defer t.mu.Unlock()
	now := time.Now()
	for w := range t.watches {
		w.step(now)
		if w.isOverdue() {
			delete(t.watches, w)
			// The first step may have been a partial one.
			time.AfterFunc(t.timeout-now.Sub(w.since), func() { w.cancel(context.DeadlineExceeded) })
		}
	}
	t.scheduleLocked()
}
