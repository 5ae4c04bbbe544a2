package drain

import (
	"context"
	"time"

	"github.com/holdfast-go/holdfast/internal/base/task"
	"github.com/holdfast-go/holdfast/internal/engine/lease"
)

// Run runs the four steps. It returns the holds that are left, and an error if anything is. If ctx ends, it skips the waits. The
// caller must then call Abandon. Several calls may run at once; a wait ends when another call has reached a later step.
func (s *State) Run(ctx context.Context) (left []Hold, err error) {
	s.stop()
	s.listHolds()
	s.awaitWork(ctx)
	s.cancelOnce.Do(s.cancelWork)
	s.awaitCanceledWork(ctx)
	s.close()
	s.notify()
	return s.finish(ctx)
}

// awaitWork is step 2. The holds get their time after the graces, because the work under a hold goes on after its Idempotent.
func (s *State) awaitWork(ctx context.Context) {
	limit := max(lease.GraceTime, s.cfg.CommandTimeout)
	if deadline, ok := ctx.Deadline(); ok {
		limit = min(limit, time.Until(deadline)/2)
	}
	end := time.Now().Add(limit)
	s.await(ctx, min(lease.GraceTime, limit), func() bool { return !s.functions.hasGrace() || task.IsClosed(s.Canceled) })
	haveEnded := s.watchUncovered()
	s.await(ctx, min(s.cfg.CommandTimeout, time.Until(end)), func() bool {
		return s.permits.areReleased() && haveEnded() || task.IsClosed(s.Canceled)
	})
}

// watchUncovered returns a function that reports whether all holds that no function covers have ended. It looks at all holds
// again only when those that it has found have ended.
func (s *State) watchUncovered() (haveEnded func() bool) {
	var awaited []Hold
	return func() bool {
		for len(awaited) > 0 && !s.holds.has(awaited[0].ID) {
			awaited = awaited[1:]
		}
		if len(awaited) == 0 {
			awaited = s.uncoveredHolds(s.functions.snapshot())
		}
		return len(awaited) == 0
	}
}

// cancelWork begins step 3.
func (s *State) cancelWork() {
	running := s.functions.snapshot() // first, because a function can end as soon as Canceled is closed
	s.cancel()
	uncovered := s.uncoveredHolds(running)
	s.cancelFunctions()
	for _, h := range uncovered {
		h.Grant.Interrupt()
	}
	s.notify()
}

// InterruptIfLate cancels the context of a new hold if step 3 has begun, and only its explicit owner has admitted it. A hold inside
// another of this client inherits the cancellation instead, unless the user has shielded it to clean up. ctx is that of the acquisition.
func (s *State) InterruptIfLate(ctx context.Context, g Grant) {
	if task.IsClosed(s.Canceled) && !s.isInsideHold(ctx, func(uint64) bool { return true }) {
		g.Interrupt()
	}
}

// awaitCanceledWork is the wait of step 3. It leaves time for step 4.
func (s *State) awaitCanceledWork(ctx context.Context) {
	limit := s.cfg.CommandTimeout
	if deadline, ok := ctx.Deadline(); ok {
		left := time.Until(deadline)
		limit = left - min(s.cfg.CommandTimeout, left/2)
	}
	s.await(ctx, limit, func() bool {
		isReleased := s.holds.haveEnded() && s.overdue.Load() == 0 && s.permits.areReleased()
		return isReleased && s.functions.haveEnded() || task.IsClosed(s.Closed)
	})
}
