package job

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"time"

	"github.com/holdfast-go/holdfast/internal/errs"
	"github.com/holdfast-go/holdfast/internal/hold"
	"github.com/holdfast-go/holdfast/internal/task"
)

// retries is the delay after a failed run.
var retries = task.Backoff{First: time.Second, Max: 5 * time.Minute}

var errGoexit = errors.New("the job called runtime.Goexit")

// run calls the job for a due time, and records the outcome. An interrupted run leaves the record as it is.
func (p *process) run(h hold.Impl, s state) {
	due, r := s.at, s.record
	if r.backoff > 0 && due.After(r.earliest) {
		p.Logger.Error("holdfast: a job never succeeded for a due time, and the next one replaces it", "due", r.earliest.In(due.Location()), "next", due)
		r.backoff = 0
	}
	if late := s.now.Sub(due); p.StartWithin > 0 && late > p.StartWithin && !due.Equal(p.lastSuccess) {
		p.Logger.Error("holdfast: a job is skipped, because it is too late to start", "due", due, "late", late)
		r.earliest, r.backoff = p.Next(due), 0
		p.storeOutcome(h, s, r)
		return
	}
	var err error
	if !due.Equal(p.lastSuccess) { // otherwise only the record is missing
		var awaitReturn func()
		awaitReturn, err = p.call(h.Context(), due)
		defer awaitReturn()
	}
	switch {
	case err == nil:
		p.lastSuccess = due
		r.succeeded, r.earliest, r.backoff = due, p.Next(due), 0
	case errors.Is(context.Cause(h.Context()), errs.ErrLost):
		p.Logger.Error("holdfast: a job lost its lock while it ran, and will run again", "due", due, "cause", context.Cause(h.Context()))
		return
	case h.Context().Err() != nil: // this process is stopping
		return
	default:
		r.earliest, r.backoff = due, retries.After(r.backoff)
		p.Logger.Warn("holdfast: a job failed", "due", due, "retry_in", r.backoff, "cause", err)
	}
	p.storeOutcome(h, s, r)
}

// call calls the job, and blocks until it returns or reaches AtMost. In the latter case, awaitReturn gives it the
// shortest delay of a retry to return. A job that hangs is left behind.
func (p *process) call(ctx context.Context, due time.Time) (awaitReturn func(), _ error) {
	ctx, cancel := context.WithCancelCause(ctx)
	returned, err := make(chan struct{}), errGoexit
	go func() {
		defer close(returned)
		defer func() {
			if v := recover(); v != nil { // otherwise the job would crash every process in turn
				err = fmt.Errorf("the job panicked: %v\n%s", v, debug.Stack())
			}
		}()
		err = p.Func(ctx, due)
	}()
	awaitReturn = func() { task.Sleep(retries.First, returned) }
	var limit <-chan time.Time
	if p.AtMost > 0 {
		limit = time.After(p.AtMost)
	}
	select {
	case <-returned:
		cancel(nil)
		return awaitReturn, err
	case <-limit:
		tooLong := fmt.Errorf("%w: the job still runs after %v", errs.ErrHeldTooLong, p.AtMost)
		cancel(tooLong)
		return awaitReturn, tooLong
	}
}

// storeOutcome writes the outcome of a run. It retries until the hold's context ends, because a release would let the job run again.
func (p *process) storeOutcome(h hold.Impl, s state, r record) {
	for failures := 0; ; failures++ {
		err := p.write(h, s, r)
		if err == nil {
			return
		}
		if errors.Is(err, errs.ErrNotHeld) || h.Context().Err() != nil {
			p.Logger.Error("holdfast: the outcome of a job was not recorded, so it may run again", "due", s.at, "cause", err)
			return
		}
		p.logRetry(failures, err)
		task.Sleep(redisRetry, h.Context().Done())
	}
}
