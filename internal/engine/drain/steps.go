package drain

import (
	"context"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/engine/lease"
)

// unwindTime is how long the callers of canceled functions get to release their plain permits, which step 4 can't do for them.
const unwindTime = 500 * time.Millisecond

// Run runs the four steps, and returns what they have left. If ctx ends, it skips the rest. The caller must then call Abandon.
// Several calls may run at once; a wait ends when another call has reached a later step.
func (s *State) Run(ctx context.Context) error {
	s.stop()
	s.listHolds()
	s.awaitWork(ctx)
	hadFunctions := len(s.functions.snapshot()) > 0
	s.functions.canceled.Do(s.cancelFunctions)
	s.notify()
	s.awaitFunctions(ctx, hadFunctions)
	s.close()
	s.notify()
	return s.release(ctx)
}

// awaitWork is step 2. The holds get their time after the graces, because the work under a hold goes on after its Idempotent.
func (s *State) awaitWork(ctx context.Context) {
	limit := max(lease.GraceTime, s.cfg.CommandTimeout)
	if deadline, ok := ctx.Deadline(); ok {
		limit = min(limit, time.Until(deadline)/2)
	}
	end := time.Now().Add(limit)
	s.await(ctx, limit, func() bool { return !s.functions.hasGrace() || task.IsClosed(s.Canceled) })

	var awaited []Hold // all holds are listed again only when these have ended
	s.await(ctx, min(s.cfg.CommandTimeout, time.Until(end)), func() bool {
		for len(awaited) > 0 && !s.holds.has(awaited[0].ID) {
			awaited = awaited[1:]
		}
		isPlainReleased := s.permits.areReleased()
		if len(awaited) == 0 && isPlainReleased {
			awaited = s.uncoveredHolds()
		}
		return len(awaited) == 0 && isPlainReleased || task.IsClosed(s.Canceled)
	})
}

// awaitFunctions is the wait of step 3.
func (s *State) awaitFunctions(ctx context.Context, hadFunctions bool) {
	limit := s.cfg.CommandTimeout
	if deadline, ok := ctx.Deadline(); ok {
		left := time.Until(deadline)
		limit = left - min(s.cfg.CommandTimeout, left/2)
	}
	end := time.Now().Add(limit)
	if s.await(ctx, limit, s.closeIfNoFunction) && hadFunctions {
		s.await(ctx, min(unwindTime, time.Until(end)), s.permits.areReleased)
	}
}
