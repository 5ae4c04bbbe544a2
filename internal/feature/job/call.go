package job

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"sync"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/errs"
	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/engine/hold"
)

var errGoexit = errors.New("the job called runtime.Goexit")

// call calls the job, and blocks until it returns or reaches AtMost. The caller records the outcome, and then calls finish.
//
// After AtMost, finish gives the job the shortest delay of a retry to succeed. It then ends the hold and those that are
// nested in it. The hold can't have that limit from the start, because the failure is recorded under it.
func (p *process) call(h hold.Impl, s *state) (finish func(), _ error) {
	ctx, cancel := context.WithCancelCause(h.Context())
	due, following, limit := s.plan.at, s.record.next, hold.NewLimit(p.AtMost)
	returned, err := make(chan struct{}), errGoexit
	go func() {
		defer close(returned)
		defer func() {
			if v := recover(); v != nil { // otherwise the job would crash every process in turn
				err = fmt.Errorf("the job panicked: %v\n%s", v, debug.Stack())
			}
		}()
		if err = p.Func(ctx, due); err == nil {
			p.success.note(due)
		}
	}()
	var atMost <-chan time.Time
	if limit.IsSet() {
		atMost = time.After(p.AtMost)
	}
	for nextDue := time.After(following.Sub(s.now())); ; {
		select {
		case <-returned:
			cancel(nil)
			return func() {}, err
		case <-nextDue:
			p.Logger.Warn("holdfast: a job still runs at its next due time", "due", due, "next", following)
		case <-atMost:
			tooLong := fmt.Errorf("%w: the job still runs after %v", errs.ErrHeldTooLong, p.AtMost)
			cancel(tooLong)
			return func() {
				if hasReturned := !task.Sleep(retries.First, returned); hasReturned && err == nil {
					s.record.succeed(due, following)
					p.storeOutcome(h, s)
				}
				h.SetLimit(limit)
			}, tooLong
		}
	}
}

// lastSuccess is the latest due time for which a run of this process has returned nil. It may be unrecorded: Redis
// may have failed, or the run may have outlasted AtMost.
type lastSuccess struct {
	changed chan struct{} // one slot

	mu  sync.Mutex
	due time.Time
}

func (s *lastSuccess) note(due time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.due = task.Later(s.due, due)
	task.Wake(s.changed)
}

// take returns the due time, or zero, and clears the signal of a change.
func (s *lastSuccess) take() time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	select {
	case <-s.changed:
	default:
	}
	return s.due
}
