package drain

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/engine/lease"
)

// unwindTime is how long the callers of canceled functions get to release their plain permits, which step 4 can't do for them.
const unwindTime = 500 * time.Millisecond

// cancellation is what step 3 has found when it began. All calls of Run share it.
type cancellation struct {
	once         sync.Once
	hadFunctions bool
	overdue      map[uint64]bool // the IDs of the holds that have outlasted step 2
}

// Run runs the four steps, and returns what they have left. If ctx ends, it skips the rest. The caller must then call Abandon.
// Several calls may run at once; a wait ends when another call has reached a later step.
func (s *State) Run(ctx context.Context) error {
	s.stop()
	s.listHolds()
	s.awaitWork(ctx)
	s.cancellation.once.Do(func() {
		s.cancellation.hadFunctions, s.cancellation.overdue = !s.functions.haveEnded(), make(map[uint64]bool)
		for _, h := range s.uncoveredHolds() {
			s.cancellation.overdue[h.ID] = true
		}
		s.cancelFunctions()
		s.notify()
	})
	if s.cancellation.hadFunctions || !s.closeIfNoFunction() {
		s.awaitFunctions(ctx)
	}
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
	s.await(ctx, min(lease.GraceTime, limit), func() bool { return !s.functions.hasGrace() || task.IsClosed(s.Canceled) })
	haveEnded := s.watchUncovered(nil)
	s.await(ctx, min(s.cfg.CommandTimeout, time.Until(end)), func() bool {
		return s.permits.areReleased() && haveEnded() || task.IsClosed(s.Canceled)
	})
}

// awaitFunctions is the wait of step 3. A hold can outlast the function that has covered it, as in a goroutine, so it then gets
// the time that step 2 hasn't given it.
func (s *State) awaitFunctions(ctx context.Context) {
	limit := s.cfg.CommandTimeout
	if deadline, ok := ctx.Deadline(); ok {
		left := time.Until(deadline)
		limit = left - min(s.cfg.CommandTimeout, left/2)
	}
	end := time.Now().Add(limit)
	await := func(atMost time.Duration, isOver func() bool) {
		s.await(ctx, min(atMost, time.Until(end)), func() bool { return isOver() || task.IsClosed(s.Closed) })
	}
	await(limit, s.functions.haveEnded)
	await(s.cfg.CommandTimeout, s.watchUncovered(s.cancellation.overdue))
	await(unwindTime, s.permits.areReleased)
	await(limit, s.closeIfNoFunction)
}

// watchUncovered returns a function that reports whether all holds that no function covers have ended, except the given ones. It
// looks at all holds again only when those that it has found have ended.
func (s *State) watchUncovered(except map[uint64]bool) (haveEnded func() bool) {
	var awaited []Hold
	return func() bool {
		for len(awaited) > 0 && !s.holds.has(awaited[0].ID) {
			awaited = awaited[1:]
		}
		if len(awaited) == 0 {
			awaited = slices.DeleteFunc(s.uncoveredHolds(), func(h Hold) bool { return except[h.ID] })
		}
		return len(awaited) == 0
	}
}
